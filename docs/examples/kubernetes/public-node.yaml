# An operator's node, which peers reach through an ingress. See docs/guides/operations.md.
apiVersion: v1
kind: Namespace
metadata:
  name: fieldmark-operator
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: fieldmark-operator}
data:
  network.toml: |
    announce = ["https://pilot.example.org/fieldmark"] # EDIT
    trusted_proxies = ["10.0.0.0/8"] # EDIT: only the ingress controller's addresses
    mdns = false
    upnp = false
---
apiVersion: v1
kind: Service
metadata: {name: node, namespace: fieldmark-operator}
spec:
  selector: {app: node}
  ports:
    - {name: web, port: 4680}
    - {name: pages, port: 8080}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: node, namespace: fieldmark-operator}
spec:
  replicas: 1 # Never more: a node has one identity and one ledger.
  serviceName: node
  selector:
    matchLabels: {app: node}
  template:
    metadata:
      labels: {app: node}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector: {kubernetes.io/arch: amd64} # EDIT: the image's architecture, amd64 or arm64
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: node
          image: registry.example.org/fieldmark:0.7.0 # EDIT
          command:
            - sh
            - -ec
            - |
              # fsGroup can make the keys group-readable, which the node refuses.
              [ ! -d /data/node ] || chmod -R go= /data/node
              [ -e /data/node/config.toml ] || fieldmark init --name lab --network fraud-pilot --private --role aggregator # EDIT
              install -m 600 /etc/fieldmark/settings/*.toml /data/node/
              exec fieldmark node run --api 127.0.0.1:4602 --web 0.0.0.0:4680 --pages 0.0.0.0:8080
          env:
            - {name: FIELDMARK_DATA, value: /data/node}
            - {name: HOME, value: /data}
          ports:
            - {name: web, containerPort: 4680}
            - {name: pages, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: pages}
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: pages}
            timeoutSeconds: 5
          # Not /readyz: a node catches up from its peers, which must be able to reach it first.
          readinessProbe:
            httpGet: {path: /healthz, port: pages}
            timeoutSeconds: 5
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/fieldmark/settings, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: settings, configMap: {name: settings}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 60Gi}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: node, namespace: fieldmark-operator}
spec:
  ingressClassName: nginx # EDIT: any controller that passes WebSocket upgrades
  tls:
    - hosts: [pilot.example.org] # EDIT
      secretName: ingress-tls
  rules:
    - host: pilot.example.org # EDIT
      http:
        paths:
          - path: /fieldmark
            pathType: Exact
            backend:
              service: {name: node, port: {name: web}}
          # On a private network, these pages need the token from `fieldmark node token pages`.
          - path: /
            pathType: Prefix
            backend:
              service: {name: node, port: {name: pages}}
