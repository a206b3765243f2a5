# A server that starts at once on a model that is still being fetched (docs/mount.md). A sidecar mounts the model from its node's agent,
# which fetches first what the server reads. It needs Kubernetes 1.29, and the Secret of example.yaml.
#
# The sidecar is PRIVILEGED, because only such a container can share a mount with another. So the namespace must allow the Pod Security
# level `privileged`; example.yaml needs no privileges.
apiVersion: v1
kind: Pod
metadata:
  name: on-a-mounted-model
spec:
  automountServiceAccountToken: false
  initContainers:
    - name: model
      image: registry.example/p2p:0.10.0
      restartPolicy: Always # it runs for as long as the server
      # No shell: p2p has to get SIGTERM and unmount, or the pod cannot be deleted.
      args: [mount, "@/etc/model/link", /mounted/model, --allow-others, --agent, "tcp://[$(HOST_IP)]:7950", --stall-timeout, 5m]
      env:
        - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
      securityContext: {privileged: true}
      startupProbe: # the server starts when the folder is there
        exec: {command: [grep, -q, " /mounted/model fuse.p2p ", /proc/mounts]}
        periodSeconds: 1
        failureThreshold: 300
      volumeMounts:
        - {name: mounted, mountPath: /mounted, mountPropagation: Bidirectional}
        - {name: grant, mountPath: /etc/model, readOnly: true}
  containers:
    - name: server
      image: registry.example/model-server:1 # it reads /mounted/model
      volumeMounts:
        - {name: mounted, mountPath: /mounted, mountPropagation: HostToContainer, readOnly: true}
  volumes:
    - name: mounted
      emptyDir: {}
    - name: grant
      secret: {secretName: model-v1}
