# shellcheck shell=sh
# Prints a resource of the Kubernetes API; further arguments go to curl. The token goes through a pipe, so that no process list shows it.
api() {
  host=$KUBERNETES_SERVICE_HOST resource=$1
  shift
  case $host in *:*) host="[$host]" ;; esac
  printf 'Authorization: Bearer %s' "$(cat "$CREDENTIALS/token")" |
    curl -fsS --max-time 5 --noproxy '*' --cacert "$CREDENTIALS/ca.crt" -H @- "https://$host:$KUBERNETES_SERVICE_PORT$resource" "$@"
}
