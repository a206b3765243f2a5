# Generated from the Helm chart by `./dev manifests`; see docs/kubernetes.md.
#
# An agent on every node, in the node's network. Port 7947 must be open between nodes. Where Pod Security is enforced:
#
#   kubectl label namespace p2p pod-security.kubernetes.io/enforce=privileged
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: "p2p"
  labels:
    app.kubernetes.io/name: p2p
    app.kubernetes.io/part-of: p2p
value: 1000000
description: Schedules p2p on full nodes, and evicts it after the pods that depend on it.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: p2p-agent
  namespace: "p2p"
  labels:
    app.kubernetes.io/name: p2p-agent
    app.kubernetes.io/part-of: p2p
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: p2p-agent
  labels:
    app.kubernetes.io/name: p2p-agent
    app.kubernetes.io/part-of: p2p
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]} # RBAC cannot limit this to the pods of one node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: p2p-agent
  labels:
    app.kubernetes.io/name: p2p-agent
    app.kubernetes.io/part-of: p2p
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2p-agent}
subjects:
  - {kind: ServiceAccount, name: p2p-agent, namespace: "p2p"}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-agent
  namespace: "p2p"
  labels:
    app.kubernetes.io/name: p2p-agent
    app.kubernetes.io/part-of: p2p
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-agent}
  updateStrategy: {"rollingUpdate":{"maxUnavailable":"10%"}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: p2p-agent
        app.kubernetes.io/part-of: p2p
      annotations:
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "true"
        prometheus.io/port: "7948"
        prometheus.io/scrape: "true"
        kubectl.kubernetes.io/default-container: agent
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      nodeSelector: {"kubernetes.io/os":"linux"}
      tolerations: [{"operator":"Exists"}]
      securityContext:
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      priorityClassName: "p2p"
      serviceAccountName: p2p-agent
      dnsPolicy: ClusterFirstWithHostNet
      # The preStop hook, if there is one, and 25 s in which the agent hands over last copies and finishes uploads.
      terminationGracePeriodSeconds: 285
      initContainers:
        - name: owner
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          command: [sh, -c, "chown 10001:10001 /var/lib/p2p /run/p2p && chmod 750 /var/lib/p2p"]
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: ["CHOWN","FOWNER"]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
            - {name: socket, mountPath: /run/p2p}
        - name: prepare
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          args: [kubernetes, prepare, "{\"bundle\":\"/config/ca.crt\",\"certificates\":[\"/etc/ssl/certs/ca-certificates.crt\",\"/certificates/ca.crt\",\"/host/etc/ssl/certs/ca-certificates.crt\",\"/host/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem\"],\"config\":\"/config/agent.toml\",\"credentials\":\"/credentials\",\"zone_label\":\"topology.kubernetes.io/zone\"}"]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            - {name: etc, mountPath: /host/etc, readOnly: true}
      containers:
        - name: agent
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          args: [
            agent, --store, /var/lib/p2p/store, --socket, /run/p2p/agent.sock,
            --max-size, "100GiB", --max-idle, "30d", --min-free, "20%", --replica-space, "20GiB",
            --min-size, "10%", --critical-free, "12%",
            --listen, ":7947", --advertise, "[$(NODE_ADDRESS)]:7947", --metrics, "[$(NODE_ADDRESS)]:7948",
            --tracker, "p2p-tracker.p2p.svc:7000",
            --config, /config/agent.toml,
            --grants, "[$(NODE_ADDRESS)]:7950",
            --images, "127.0.0.1:7949",
            --registry, "docker.io,quay.io,ghcr.io,gcr.io,registry.k8s.io,public.ecr.aws,mcr.microsoft.com,registry.gitlab.com,nvcr.io,registry.access.redhat.com,lscr.io,cgr.dev,registry.example",
            --cluster-key, /etc/p2p/cluster.key, --log-format, json]
          env:
            - {name: NODE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: XDG_STATE_HOME, value: /var/lib/p2p/state}
            - {name: TMPDIR, value: /var/lib/p2p} # for the archive of an import
            - {name: SSL_CERT_FILE, value: /config/ca.crt}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - name: no_proxy
              value: "localhost,127.0.0.1,::1,$(NODE_ADDRESS),.svc,.cluster.local"
          ports:
            - {name: peers, containerPort: 7947, hostPort: 7947}
            - {name: metrics, containerPort: 7948, hostPort: 7948}
            - {name: grants, containerPort: 7950, hostPort: 7950}
          lifecycle:
            preStop:
              exec:
                command: [p2p, kubernetes, pre-stop, "{\"credentials\":\"/credentials\",\"drain_timeout\":240,\"root\":\"/var/lib/p2p\",\"socket\":\"/run/p2p/agent.sock\"}"]
          startupProbe: # a large store on a slow disk may take minutes to open
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 30 # a hung agent does not get the time for a drain
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"100m","memory":"64Mi"}}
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
            - {name: config, mountPath: /config, readOnly: true}
            - {name: credentials, mountPath: /credentials, readOnly: true}
        - name: node
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          args: [--log-format, json, kubernetes, node, "{\"config\":\"/config/agent.toml\",\"credentials\":\"/credentials\",\"drain_timeout\":240,\"follows_zone\":true,\"models\":\"/models/names\",\"pod_credentials\":\"/credentials\",\"proc\":\"/host/proc\",\"report\":\"/state/status\",\"root\":\"/var/lib/p2p\",\"socket\":\"/run/p2p/agent.sock\",\"zone_label\":\"topology.kubernetes.io/zone\"}"]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: XDG_STATE_HOME, value: /state} # the default lies in store.path
          readinessProbe:
            exec: {command: [sh, -c, "grep -qx ok /state/status || ! cat /state/status"]}
            timeoutSeconds: 5
          resources: {"limits":{"memory":"256Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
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
            - {name: config, mountPath: /config}
            - {name: report, mountPath: /state}
            - {name: models, mountPath: /models, readOnly: true}
            - {name: proc, mountPath: /host/proc, readOnly: true} # shows which versions of models are mounted
            - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
        - name: state
          hostPath: {path: "/var/lib/p2p", type: DirectoryOrCreate}
        - name: socket
          hostPath: {path: /run/p2p, type: DirectoryOrCreate}
        - name: key
          secret: {secretName: "p2p-cluster", defaultMode: 0440}
        - name: config
          emptyDir: {}
        - name: report
          emptyDir: {}
        - name: models
          configMap: {name: p2p-models, optional: true}
        - name: proc
          hostPath: {path: /proc, type: Directory}
        - name: credentials
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        - name: etc
          hostPath: {path: /etc, type: Directory}
