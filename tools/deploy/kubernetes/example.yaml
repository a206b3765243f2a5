# How a pod gets a content: its node's agent fetches it before the pod's own containers start, from the nodes that have it.
# The second pod on a node takes it from the node's disk. A folder of the node instead of `data` would spare the copy.
apiVersion: v1
kind: Pod
metadata:
  name: with-a-model
spec:
  securityContext:
    supplementalGroups: [10001] # who may use the agent's socket, and read its store
  initContainers:
    - name: fetch
      image: registry.example/p2p:0.2.0
      args: [fetch, "-", --output, /data/model, --agent, /run/p2p/agent.sock]
      command: [sh, -c, 'printf "%s\n" "$LINK" | exec p2p "$@"', p2p]
      env:
        - name: LINK
          valueFrom: {secretKeyRef: {name: model, key: link}}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: agent, mountPath: /run/p2p}
        - {name: store, mountPath: /var/lib/p2p, readOnly: true} # at the same path as the agent's own
  containers:
    - name: app
      image: registry.example/app:1
      volumeMounts:
        - {name: data, mountPath: /data, readOnly: true}
  volumes:
    - name: data
      emptyDir: {}
    - name: agent
      hostPath: {path: /run/p2p, type: Directory}
    - name: store
      hostPath: {path: /var/lib/p2p, type: Directory}
