# A company's node, which accepts no peers and receives feedback from serving.yaml. See docs/guides/operations.md.
apiVersion: v1
kind: Namespace
metadata:
  name: fieldmark
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: fieldmark}
data:
  network.toml: |
    outbound_only = ["pilot.example.org"] # EDIT
  policy.toml: |
    approval = "required"
---
apiVersion: v1
kind: Service
metadata: {name: node, namespace: fieldmark}
spec:
  selector: {app: node}
  ports:
    - {name: feedback, port: 8443}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: node, namespace: fieldmark}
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
              [ -e /data/node/peers.toml ] || fieldmark join < /etc/fieldmark/invite/invite
              install -m 600 /etc/fieldmark/settings/*.toml /data/node/
              exec fieldmark node run --api 127.0.0.1:4602 --feedback 0.0.0.0:8443 \
                --tls-cert /etc/fieldmark/tls/tls.crt --tls-key /etc/fieldmark/tls/tls.key
          env:
            - {name: FIELDMARK_DATA, value: /data/node}
            - {name: HOME, value: /data}
            # - {name: HTTPS_PROXY, value: "http://proxy.example.org:3128"}
          ports:
            - {name: feedback, containerPort: 8443}
          startupProbe:
            httpGet: {path: /healthz, port: feedback, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: feedback, scheme: HTTPS}
            timeoutSeconds: 5
          # The node accepts feedback even while it has no peers.
          readinessProbe:
            httpGet: {path: /healthz, port: feedback, scheme: HTTPS}
            timeoutSeconds: 5
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 8Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/fieldmark/settings, readOnly: true}
            - {name: invite, mountPath: /etc/fieldmark/invite, readOnly: true}
            - {name: tls, mountPath: /etc/fieldmark/tls, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: settings, configMap: {name: settings}}
        - {name: invite, secret: {secretName: invite}}
        - {name: tls, secret: {secretName: node-tls}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 60Gi}
