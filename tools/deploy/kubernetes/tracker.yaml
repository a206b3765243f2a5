# Generated from the Helm chart by `./dev manifests`; see docs/kubernetes.md.
#
# The tracker. It may move and restart: to keep its state meanwhile, replace the emptyDir `state` by a volume. Before you apply it, once:
#
#   p2p keygen -o cluster.key
#   kubectl create namespace p2p
#   kubectl -n p2p create secret generic p2p-cluster --from-file=cluster.key
apiVersion: v1
kind: Service
metadata:
  name: p2p-tracker
  namespace: "p2p"
  labels:
    app.kubernetes.io/name: p2p-tracker
    app.kubernetes.io/part-of: p2p
spec:
  selector: {app.kubernetes.io/name: p2p-tracker}
  ports:
    - {name: tracker, port: 7000, targetPort: tracker}
    - {name: metrics, port: 9090, targetPort: metrics}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: p2p-tracker
  namespace: "p2p"
  labels:
    app.kubernetes.io/name: p2p-tracker
    app.kubernetes.io/part-of: p2p
spec:
  replicas: 1 # pods behind one Service would each know only some of the agents
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-tracker}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: tracker
        app.kubernetes.io/name: p2p-tracker
        app.kubernetes.io/part-of: p2p
      annotations:
        prometheus.io/port: "9090"
        prometheus.io/scrape: "true"
    spec:
      automountServiceAccountToken: false
      nodeSelector: {"kubernetes.io/os":"linux"}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/part-of: p2p, app.kubernetes.io/component: tracker}
      securityContext:
        fsGroup: 10001 # for the key and the state
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tracker
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          args: [
            tracker, --listen, ":7000", --metrics, ":9090", --http, "127.0.0.1:9091",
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
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"100m","memory":"64Mi"}}
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: key, mountPath: /etc/p2p, readOnly: true}
            - {name: state, mountPath: /state}
      volumes:
        - name: key
          secret: {secretName: "p2p-cluster", defaultMode: 0440}
        - name: state # replica requests and names
          emptyDir: {}
