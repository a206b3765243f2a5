# A server that starts at once on a model that is still being fetched (docs/mount.md): a container beside it mounts the content,
# and fetches first what the server reads. It needs Kubernetes 1.29, and may mount only as a privileged container.
apiVersion: v1
kind: Pod
metadata:
  name: on-a-mounted-model
spec:
  initContainers:
    - name: model
      image: registry.example/p2p:0.2.0
      restartPolicy: Always # it runs for as long as the server
      args: [mount, "-", /mounted/model, --allow-others, --cache, /cache, --patience, 5m]
      command: [sh, -c, 'printf "%s\n" "$LINK" | exec p2p "$@"', p2p]
      env:
        - name: LINK
          valueFrom: {secretKeyRef: {name: model, key: link}}
      securityContext: {privileged: true}
      startupProbe: # the server starts when the folder is there
        exec: {command: [sh, -c, "grep -q ' /mounted/model fuse.p2p ' /proc/mounts"]}
        periodSeconds: 1
        failureThreshold: 300
      volumeMounts:
        - {name: mounted, mountPath: /mounted, mountPropagation: Bidirectional}
        - {name: cache, mountPath: /cache}
  containers:
    - name: server
      image: registry.example/model-server:1 # it reads /mounted/model
      volumeMounts:
        - {name: mounted, mountPath: /mounted, mountPropagation: HostToContainer, readOnly: true}
  volumes:
    - name: mounted
      emptyDir: {}
    - name: cache
      hostPath: {path: /var/cache/p2p-mounts, type: DirectoryOrCreate} # stays for the next pod of this node
