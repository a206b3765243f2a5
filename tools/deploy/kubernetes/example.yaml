# A pod that gets a model from its node's agent before its server starts. It passes the Pod Security level `restricted`.
# Its grant opens this one content, and is not the cluster key (docs/kubernetes.md):
#
#   kubectl create secret generic model-v1 --from-literal=link="$(kubectl -n p2p exec daemonset/p2p-agent -- p2p grant LINK)"
apiVersion: v1
kind: Pod
metadata:
  name: with-a-model
spec:
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    - name: fetch
      image: registry.example/p2p:0.10.0
      # After a reboot this container runs again. With --update it then only verifies the files.
      args: [fetch, --output, /data/model, --update, --delete, --agent, "tcp://[$(HOST_IP)]:7950", --stall-timeout, 5m]
      env:
        - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        - {name: P2P_LINK, valueFrom: {secretKeyRef: {name: model-v1, key: link}}}
        - {name: XDG_STATE_HOME, value: /data/.state}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
  containers:
    - name: app
      image: registry.example/app:1 # it reads /data/model
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data, readOnly: true}
  volumes:
    - name: data
      emptyDir: {}
