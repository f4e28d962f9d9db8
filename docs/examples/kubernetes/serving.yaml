# Serving replicas for company-node.yaml. See docs/guides/operations.md.
# A StatefulSet gives each replica a volume, so feedback that it has not forwarded yet survives a restart.
apiVersion: v1
kind: Service
metadata: {name: serving, namespace: fieldmark}
spec:
  selector: {app: serving}
  ports:
    - {name: rest, port: 8000}
    - {name: grpc, port: 8001}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: serving, namespace: fieldmark}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  serviceName: serving
  selector:
    matchLabels: {app: serving}
  template:
    metadata:
      labels: {app: serving}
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
        - name: serving
          image: registry.example.org/fieldmark-model:1.0.0 # EDIT
          command:
            - fieldmark
            - serve
            - /model
            - --http=0.0.0.0:8000
            - --grpc=0.0.0.0:8001
            - --tls-cert=/etc/fieldmark/tls/tls.crt
            - --tls-key=/etc/fieldmark/tls/tls.key
            - --feedback-to=https://node.fieldmark.svc:8443
            - --feedback-ca=/etc/fieldmark/ca/ca.crt
          # Keeps serving until the Service has stopped sending requests.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          env:
            - {name: FIELDMARK_DATA, value: /data/node}
            - {name: HOME, value: /data}
            - name: FIELDMARK_FEEDBACK_TOKEN
              valueFrom:
                secretKeyRef: {name: tokens, key: replica}
            - name: FIELDMARK_CLIENT_TOKEN
              valueFrom:
                secretKeyRef: {name: tokens, key: client}
          ports:
            - {name: rest, containerPort: 8000}
            - {name: grpc, containerPort: 8001}
          startupProbe:
            httpGet: {path: /v2/health/live, port: rest, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /v2/health/live, port: rest, scheme: HTTPS}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /v2/health/ready, port: rest, scheme: HTTPS}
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
            - {name: tls, mountPath: /etc/fieldmark/tls, readOnly: true}
            - {name: ca, mountPath: /etc/fieldmark/ca, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: tls, secret: {secretName: serving-tls}}
        - {name: ca, configMap: {name: ca}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 2Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: serving, namespace: fieldmark}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: serving}
