# The alerts of docs/monitoring.md, as a rule file of Prometheus.
groups:
  - name: p2p
    rules:
      - alert: P2pDown
        expr: up{job="p2p"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The agent or tracker at {{ $labels.instance }} is down."}
      - alert: P2pTrackerUnreachable
        expr: p2p_agent_tracker_up == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot use the tracker {{ $labels.tracker }}. `p2p status` there says why."}
      - alert: P2pMemberUnreachable
        expr: p2p_agent_member_up == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot use the member {{ $labels.member }}. `p2p status` there says why."}
      - alert: P2pContentProblem
        expr: p2p_agent_contents_with_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A fetch on {{ $labels.instance }} cannot continue, or a file was changed. `p2p list` there says which."}
      - alert: P2pFetchFailed
        expr: increase(p2p_agent_fetches_total{outcome="failed"}[1h]) > 0
        labels: {severity: info}
        annotations: {summary: "A fetch failed on {{ $labels.instance }}. The agent's log says why."}
      - alert: P2pModelFailing
        expr: p2p_agent_model_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot fetch or refresh the model {{ $labels.model }}. Check its token, and its pod's log."}
      - alert: P2pReplicasMissing
        expr: max(p2p_replica_requests_short) > 0
        for: 20m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} contents have too few copies. `p2p replicas` says which and why."}
      - alert: P2pContentUnavailable
        expr: max(p2p_replica_requests_unavailable) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} contents have no copy on any host that is up."}
      - alert: P2pNoPlanner
        expr: p2p_agent_replica_planners == 0 and p2p_agent_replica_space_bytes > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} reaches no planner, so it takes no part in repairs. `p2p status` there says why."}
      - alert: P2pTrackerClockSkew
        # The scrape's timestamp is the reference: it shows which tracker is wrong, whenever each one is scraped.
        expr: abs(p2p_tracker_time_seconds - timestamp(p2p_tracker_time_seconds)) > 30
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The clocks of the tracker at {{ $labels.instance }} and of Prometheus differ by {{ $value | humanizeDuration }}."}
      - alert: P2pDiskBelowReserve
        expr: p2p_agent_disk_free_bytes < p2p_agent_disk_reserve_bytes
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "The store's disk on {{ $labels.instance }} has {{ $value | humanize1024 }}B free, less than its reserve. Remove pins, replicas or other files."}
      - alert: P2pDiskAlmostFull
        expr: p2p_agent_disk_free_bytes < 2^30
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The store's disk on {{ $labels.instance }} has only {{ $value | humanize1024 }}B free."}
      - alert: P2pKeyFileInvalid
        expr: p2p_key_file_invalid == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster key file of {{ $labels.instance }} is invalid. Repair it before the next restart."}
      - alert: P2pControlStateFailing
        expr: p2p_state_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The control state of {{ $labels.instance }} is unwritable or was corrupt. Its log says which."}
      - alert: P2pAgentLeftDrained
        expr: p2p_agent_draining == 1
        for: 6h
        labels: {severity: info}
        annotations: {summary: "{{ $labels.instance }} has taken no replicas for six hours. If it stays, run `p2p drain --undo` there."}
      - alert: P2pFollowerFailed
        expr: max by (name, id) (p2p_rollout_failed_hosts) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The newest release of {{ $labels.name }} fails on {{ $value }} of its hosts. `p2p releases` says why."}
      - alert: P2pReleaseUnhealthy
        expr: max by (name, id) (p2p_rollout_failed_hosts / p2p_rollout_hosts) > 0.5
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Most hosts of {{ $labels.name }} are unhealthy, or have fallen back. Look for an outage, or roll back or publish a fix."}
      - alert: P2pRolloutStuck
        expr: min by (name, id) (p2p_rollout_stalled_seconds) > 1200
        labels: {severity: warning}
        annotations: {summary: "The rollout of {{ $labels.name }} has made no progress for 20 minutes. The tracker's page shows its stage."}
      - alert: P2pHostLeftBehind
        expr: max by (name, id) (p2p_rollout_behind_hosts) > 0
        for: 20m
        labels: {severity: warning}
        annotations: {summary: "The newest release of {{ $labels.name }} has not reached {{ $value }} of its hosts. `p2p releases` lists them."}
      - alert: P2pConnectionsRefused
        expr: increase(p2p_connections_turned_away_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "The tracker at {{ $labels.instance }} refuses connections. Raise --handshakes-per-second."}
      - alert: P2pRegistryUnreachable
        expr: p2p_images_upstream_up == 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot reach {{ $labels.upstream }}. `p2p images` there says why."}
      - alert: P2pOpenFilesNearLimit
        expr: process_open_fds{job="p2p"} > 0.8 * process_max_fds{job="p2p"}
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} will soon run out of file descriptors."}
      - alert: P2pFetchesNotFinishing
        # An agent that serves only a part of a content stays an incomplete peer after its fetch.
        expr: sum(p2p_tracker_peers{complete="false"}) > 0 unless sum(p2p_agent_contents{activity="fetching"}) == 0
        for: 6h
        labels: {severity: info}
        annotations: {summary: "Some hosts have been fetching for six hours. The tracker's page shows which."}
