# Generated from the Helm chart by `./dev manifests`; see docs/kubernetes.md.
#
# Optional: makes containerd pull through the agent's mirror. It restarts containerd once on a node that has no config_path yet.
# Its --registry must match that of agent.yaml.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-containerd
  namespace: "p2p"
  labels:
    app.kubernetes.io/name: p2p-containerd
    app.kubernetes.io/part-of: p2p
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-containerd}
  updateStrategy: {"rollingUpdate":{"maxUnavailable":"10%"}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: p2p-containerd
        app.kubernetes.io/part-of: p2p
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      nodeSelector: {"kubernetes.io/os":"linux"}
      tolerations: [{"operator":"Exists"}]
      securityContext:
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      priorityClassName: "p2p"
      hostPID: true # to run the node's systemctl
      serviceAccountName: default # if this were left out, the API server would keep an earlier name
      containers:
        - name: setup
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          args: [kubernetes, containerd, "{\"expected\":\"/run/containerd/containerd.sock\",\"report\":\"/state/status\",\"restarts\":true,\"root\":\"/host\",\"socket\":\"/run/p2p/agent.sock\",\"started\":\"/state/started\"}", "--", "--root", "/host", "--containerd",
            --mirror, "127.0.0.1:7949", --registry, "docker.io,quay.io,ghcr.io,gcr.io,registry.k8s.io,public.ecr.aws,mcr.microsoft.com,registry.gitlab.com,nvcr.io,registry.access.redhat.com,lscr.io,cgr.dev,registry.example"]
          ports: # reserved for the agent's mirror; p2p-cleanup waits until it is free
            - {containerPort: 7949, hostPort: 7949}
          startupProbe: # the controller removes startupTaint once this has passed
            exec: {command: [sh, -c, "test -e /state/started || ! cat /state/status"]}
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 100000000 # a restart of this container could restart containerd again
          readinessProbe:
            exec: {command: [sh, -c, "grep -qx ok /state/status || ! cat /state/status"]}
            timeoutSeconds: 5
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
          securityContext: {runAsUser: 0, privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: state, mountPath: /state}
            - {name: socket, mountPath: /run/p2p, readOnly: true}
            - {name: containerd-0, mountPath: "/host/etc/containerd"}
            - {name: containerd-1, mountPath: "/host/etc/docker"}
            - {name: run, mountPath: /host/run/containerd, readOnly: true} # the age of the socket shows when containerd started
      volumes:
        - name: state
          emptyDir: {}
        - name: socket
          hostPath: {path: /run/p2p, type: DirectoryOrCreate}
        - name: containerd-0
          hostPath: {path: "/etc/containerd", type: DirectoryOrCreate}
        - name: containerd-1
          hostPath: {path: "/etc/docker", type: DirectoryOrCreate}
        - name: run
          hostPath: {path: /run/containerd, type: DirectoryOrCreate}
