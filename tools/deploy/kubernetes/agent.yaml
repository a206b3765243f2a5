# An agent on every node: its store is on the node's disk, its socket at /run/p2p of the node, its peers are the other nodes.
# It is in the node's network, so that bytes go from node to node without a detour: port 7947 between nodes has to be open.
# Where the cluster enforces Pod Security Standards, its namespace has to allow that, and the node's folders:
#
#   kubectl label namespace p2p pod-security.kubernetes.io/enforce=privileged
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-agent
  namespace: p2p
  labels: {app.kubernetes.io/name: p2p-agent}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-agent}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 10%}
  template:
    metadata:
      labels: {app.kubernetes.io/name: p2p-agent}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7948"
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 30 # it serves on for up to 10 s
      securityContext:
        fsGroup: 10001 # for the key
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: owner
          image: registry.example/p2p:0.2.0
          command: [sh, -c, "chown 10001:10001 /var/lib/p2p /run/p2p && chmod 750 /var/lib/p2p"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, FOWNER]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
            - {name: socket, mountPath: /run/p2p}
        # Images too: take the '#' away from what follows, from `host` below, and add `--images, "127.0.0.1:7949"` to the
        # agent's args. containerd has to be restarted once on each node that has no config_path yet; its containers go on.
        # - name: images
        #   image: registry.example/p2p:0.2.0
        #   args: [images, setup, --root, /host, --containerd, --mirror, "127.0.0.1:7949"]
        #   securityContext:
        #     runAsUser: 0
        #     allowPrivilegeEscalation: false
        #     readOnlyRootFilesystem: true
        #     capabilities: {drop: [ALL]}
        #   volumeMounts:
        #     - {name: host, mountPath: /host/etc/containerd}
      containers:
        - name: agent
          image: registry.example/p2p:0.2.0
          args: [agent, --store, /var/lib/p2p/store, --socket, /run/p2p/agent.sock, --max-size, 100GiB, --max-idle, 30d,
                 --listen, "0.0.0.0:7947", --advertise, "$(NODE_ADDRESS):7947", --tracker, "p2p-tracker.p2p.svc:7000",
                 --cluster-key, /etc/p2p/cluster.key, --metrics, "$(NODE_ADDRESS):7948", --log-format, json]
          env:
            - name: NODE_ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - {name: XDG_STATE_HOME, value: /var/lib/p2p/state}
          ports:
            - {name: peers, containerPort: 7947, hostPort: 7947}
            - {name: metrics, containerPort: 7948, hostPort: 7948}
          startupProbe: # a large store on a slow disk may take longer to open than the probes below wait
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 5
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
            - {name: socket, mountPath: /run/p2p}
            - {name: key, mountPath: /etc/p2p, readOnly: true}
      tolerations:
        - {operator: Exists}
      volumes:
        - name: state
          hostPath: {path: /var/lib/p2p, type: DirectoryOrCreate}
        - name: socket
          hostPath: {path: /run/p2p, type: DirectoryOrCreate}
        - name: key
          secret: {secretName: p2p-cluster, defaultMode: 0440}
        # - name: host
        #   hostPath: {path: /etc/containerd, type: Directory}
