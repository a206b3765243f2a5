# A pod that mounts the model `llama` of the chart's `models` (docs/kubernetes.md). It passes the Pod Security level `restricted`.
apiVersion: v1
kind: Pod
metadata:
  name: with-a-claim
spec:
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: app
      image: registry.example/app:1 # it reads /model
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: model, mountPath: /model}
  volumes:
    - name: model
      persistentVolumeClaim: {claimName: llama, readOnly: true}
