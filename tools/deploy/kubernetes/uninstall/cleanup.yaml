# Generated from the Helm chart by `./dev manifests`; see docs/kubernetes.md.
#
# Restores containerd's configuration and DELETES THE STORE on every node. Delete agent.yaml and containerd.yaml first, then:
#
#   kubectl apply -f cleanup.yaml && kubectl -n p2p rollout status daemonset/p2p-cleanup --timeout 2m; kubectl delete -f cleanup.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-cleanup
  namespace: "p2p"
  labels:
    app.kubernetes.io/name: p2p-cleanup
    app.kubernetes.io/part-of: p2p
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-cleanup}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: p2p-cleanup
        app.kubernetes.io/part-of: p2p
    spec:
      automountServiceAccountToken: false
      hostNetwork: true
      nodeSelector: {"kubernetes.io/os":"linux"}
      tolerations: [{"operator":"Exists"}]
      securityContext:
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 1
      initContainers:
        - name: containerd
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          args: ["images","setup","--undo","--root","/host","--containerd"]
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: containerd-0, mountPath: "/host/etc/containerd"}
            - {name: containerd-1, mountPath: "/host/etc/docker"}
        - name: store
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          command: [rm, -rf, --one-file-system, /var/lib/p2p/store, /var/lib/p2p/state, /var/lib/p2p/claims]
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: ["DAC_OVERRIDE","FOWNER"]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
      containers:
        - name: done
          image: "registry.example/p2p:0.10.0"
          imagePullPolicy: IfNotPresent
          command: [sleep, infinity]
          ports: # these keep the pod off a node until its p2p-agent and p2p-containerd have ended
            - {containerPort: 7947, hostPort: 7947}
            - {containerPort: 7949, hostPort: 7949}
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"1m","memory":"16Mi"}}
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      volumes:
        - name: containerd-0
          hostPath: {path: "/etc/containerd", type: DirectoryOrCreate}
        - name: containerd-1
          hostPath: {path: "/etc/docker", type: DirectoryOrCreate}
        - name: state
          hostPath: {path: "/var/lib/p2p", type: DirectoryOrCreate}
