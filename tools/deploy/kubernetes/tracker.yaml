# The tracker: one pod behind a service. It keeps nothing that agents would not tell it again within half a minute, so it may
# move and restart; what runs goes on meanwhile. Before it, once:
#
#   p2p keygen -o cluster.key
#   kubectl create namespace p2p
#   kubectl -n p2p create secret generic p2p-cluster --from-file=cluster.key
#
# Its page shows who fetches what, and is for those who may reach the pod itself:
#
#   kubectl -n p2p port-forward deployment/p2p-tracker 9091     # then open http://localhost:9091/
apiVersion: apps/v1
kind: Deployment
metadata:
  name: p2p-tracker
  namespace: p2p
  labels: {app.kubernetes.io/name: p2p-tracker}
spec:
  replicas: 1 # each would know its own part of the peers only: several need --store, or services of their own
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-tracker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: p2p-tracker}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9090"
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tracker
          image: registry.example/p2p:0.2.0
          # The names are those that the service below has within the cluster: any other that leads here is refused.
          args: [tracker, --listen, "0.0.0.0:7000", --metrics, "0.0.0.0:9090", --http, "127.0.0.1:9091",
                 --http-host, "p2p-tracker,p2p-tracker.p2p,p2p-tracker.p2p.svc,p2p-tracker.p2p.svc.cluster.local",
                 --cluster-key, /etc/p2p/cluster.key, --log-format, json]
          env:
            - {name: XDG_STATE_HOME, value: /state}
          ports:
            - {name: tracker, containerPort: 7000}
            - {name: metrics, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 512Mi} # 15,000 agents take less than 100 MiB
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: key, mountPath: /etc/p2p, readOnly: true}
            - {name: state, mountPath: /state}
      volumes:
        - name: key
          secret: {secretName: p2p-cluster, defaultMode: 0440}
        - name: state
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: p2p-tracker
  namespace: p2p
  labels: {app.kubernetes.io/name: p2p-tracker}
spec:
  selector: {app.kubernetes.io/name: p2p-tracker}
  ports:
    - {name: tracker, port: 7000, targetPort: tracker}
    - {name: metrics, port: 9090, targetPort: metrics}
