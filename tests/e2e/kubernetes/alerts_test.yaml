# Unit tests of the shipped alerts: promtool test rules alerts_test.yaml. Samples are one minute apart.
rule_files: [../../../tools/deploy/helm/p2p/files/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a target of p2p is down, and one of another job
    interval: 1m
    input_series:
      - {series: 'up{instance="a", job="p2p"}', values: 0x5 1x5}
      - {series: 'up{instance="b", job="p2p"}', values: 1x10}
      - {series: 'up{instance="c", job="other"}', values: 0x10}
    alert_rule_test:
      - {alertname: P2pDown, eval_time: 1m, exp_alerts: []}
      - alertname: P2pDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, job: p2p}
            exp_annotations: {summary: "The agent or tracker at a is down."}
      - {alertname: P2pDown, eval_time: 6m, exp_alerts: []}

  - name: one of two trackers is unreachable
    interval: 1m
    input_series:
      - {series: 'p2p_agent_tracker_up{instance="a", tracker="t1"}', values: 0x5 1x5}
      - {series: 'p2p_agent_tracker_up{instance="a", tracker="t2"}', values: 1x10}
    alert_rule_test:
      - {alertname: P2pTrackerUnreachable, eval_time: 4m, exp_alerts: []}
      - alertname: P2pTrackerUnreachable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, tracker: t1}
            exp_annotations: {summary: "a cannot use the tracker t1. `p2p status` there says why."}
      - {alertname: P2pTrackerUnreachable, eval_time: 6m, exp_alerts: []}

  - name: one of two members is unreachable
    interval: 1m
    input_series:
      - {series: 'p2p_agent_member_up{instance="a", member="m1"}', values: 0x5 1x5}
      - {series: 'p2p_agent_member_up{instance="a", member="m2"}', values: 1x10}
    alert_rule_test:
      - {alertname: P2pMemberUnreachable, eval_time: 4m, exp_alerts: []}
      - alertname: P2pMemberUnreachable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, member: m1}
            exp_annotations: {summary: "a cannot use the member m1. `p2p status` there says why."}
      - {alertname: P2pMemberUnreachable, eval_time: 6m, exp_alerts: []}

  - name: a fetch is stalled
    interval: 1m
    input_series:
      - {series: 'p2p_agent_contents_with_problems{instance="a"}', values: 1x10 0x5}
    alert_rule_test:
      - {alertname: P2pContentProblem, eval_time: 9m, exp_alerts: []}
      - alertname: P2pContentProblem
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "A fetch on a cannot continue, or a file was changed. `p2p list` there says which."}
      - {alertname: P2pContentProblem, eval_time: 11m, exp_alerts: []}

  - name: one fetch fails while others complete
    interval: 1m
    input_series:
      - {series: 'p2p_agent_fetches_total{instance="a", outcome="failed"}', values: 3x5 4x70}
      - {series: 'p2p_agent_fetches_total{instance="a", outcome="complete"}', values: 0+1x75}
    alert_rule_test:
      - {alertname: P2pFetchFailed, eval_time: 5m, exp_alerts: []}
      - alertname: P2pFetchFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: info, instance: a, outcome: failed}
            exp_annotations: {summary: "A fetch failed on a. The agent's log says why."}
      - {alertname: P2pFetchFailed, eval_time: 70m, exp_alerts: []}

  - name: a model's token is refused until it is rotated
    interval: 1m
    input_series:
      - {series: 'p2p_agent_model_failing{instance="a", model="llama"}', values: 1x15 0x5}
    alert_rule_test:
      - {alertname: P2pModelFailing, eval_time: 14m, exp_alerts: []}
      - alertname: P2pModelFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, model: llama}
            exp_annotations: {summary: "a cannot fetch or refresh the model llama. Check its token, and its pod's log."}
      - {alertname: P2pModelFailing, eval_time: 16m, exp_alerts: []}

  - name: copies are missing, which only one of two planners sees
    interval: 1m
    input_series:
      - {series: 'p2p_replica_requests_short{instance="a"}', values: 2x20 0x5}
      - {series: 'p2p_replica_requests_short{instance="b"}', values: 0x25}
    alert_rule_test:
      - {alertname: P2pReplicasMissing, eval_time: 19m, exp_alerts: []}
      - alertname: P2pReplicasMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "2 contents have too few copies. `p2p replicas` says which and why."}
      - {alertname: P2pReplicasMissing, eval_time: 21m, exp_alerts: []}

  - name: contents have no copy, which both planners see
    interval: 1m
    input_series:
      - {series: 'p2p_replica_requests_unavailable{instance="a"}', values: 3x5 0x5}
      - {series: 'p2p_replica_requests_unavailable{instance="b"}', values: 3x5 0x5}
    alert_rule_test:
      - {alertname: P2pContentUnavailable, eval_time: 4m, exp_alerts: []}
      - alertname: P2pContentUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "3 contents have no copy on any host that is up."}
      - {alertname: P2pContentUnavailable, eval_time: 6m, exp_alerts: []}

  - name: a reaches no planner, b reaches one, and c has no replica space
    interval: 1m
    input_series:
      - {series: 'p2p_agent_replica_planners{instance="a"}', values: 0x5 1x5}
      - {series: 'p2p_agent_replica_planners{instance="b"}', values: 1x10}
      - {series: 'p2p_agent_replica_planners{instance="c"}', values: 0x10}
      - {series: 'p2p_agent_replica_space_bytes{instance="a"}', values: 1000x10}
      - {series: 'p2p_agent_replica_space_bytes{instance="b"}', values: 1000x10}
      - {series: 'p2p_agent_replica_space_bytes{instance="c"}', values: 0x10}
    alert_rule_test:
      - {alertname: P2pNoPlanner, eval_time: 4m, exp_alerts: []}
      - alertname: P2pNoPlanner
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a reaches no planner, so it takes no part in repairs. `p2p status` there says why."}
      - {alertname: P2pNoPlanner, eval_time: 6m, exp_alerts: []}

  - name: the clock of a is ahead until it is set, b is 5 s off, and c is scraped rarely
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_time_seconds{instance="a"}', values: 90+60x10 660+60x5}
      - {series: 'p2p_tracker_time_seconds{instance="b"}', values: 5+60x15}
      - {series: 'p2p_tracker_time_seconds{instance="c"}', values: 0 _ _ _ 240 _ _ _ 480 _ _ _ 720}
    alert_rule_test:
      - {alertname: P2pTrackerClockSkew, eval_time: 9m, exp_alerts: []}
      - alertname: P2pTrackerClockSkew
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The clocks of the tracker at a and of Prometheus differ by 1m 30s."}
      - {alertname: P2pTrackerClockSkew, eval_time: 11m, exp_alerts: []}

  - name: the clock of the only tracker is behind
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_time_seconds{instance="a"}', values: -90+60x10}
    alert_rule_test:
      - {alertname: P2pTrackerClockSkew, eval_time: 9m, exp_alerts: []}
      - alertname: P2pTrackerClockSkew
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The clocks of the tracker at a and of Prometheus differ by 1m 30s."}

  - name: a stays below its reserve, b evicts in time, and c has no reserve
    interval: 1m
    input_series:
      - {series: 'p2p_agent_disk_free_bytes{instance="a"}', values: 2147483648x30 5e9x5}
      - {series: 'p2p_agent_disk_free_bytes{instance="b"}', values: 3e9x9 5e9 3e9x25}
      - {series: 'p2p_agent_disk_free_bytes{instance="c"}', values: 3e9x35}
      - {series: 'p2p_agent_disk_reserve_bytes{instance="a"}', values: 4e9x35}
      - {series: 'p2p_agent_disk_reserve_bytes{instance="b"}', values: 4e9x35}
      - {series: 'p2p_agent_disk_reserve_bytes{instance="c"}', values: 0x35}
    alert_rule_test:
      - {alertname: P2pDiskBelowReserve, eval_time: 29m, exp_alerts: []}
      - alertname: P2pDiskBelowReserve
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The store's disk on a has 2GiB free, less than its reserve. Remove pins, replicas or other files."}
      - {alertname: P2pDiskBelowReserve, eval_time: 31m, exp_alerts: []}

  - name: a disk without a reserve is almost full
    interval: 1m
    input_series:
      - {series: 'p2p_agent_disk_free_bytes{instance="a"}', values: 104857600x5 2e9x5}
      - {series: 'p2p_agent_disk_reserve_bytes{instance="a"}', values: 0x10}
    alert_rule_test:
      - {alertname: P2pDiskAlmostFull, eval_time: 4m, exp_alerts: []}
      - alertname: P2pDiskAlmostFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The store's disk on a has only 100MiB free."}
      - {alertname: P2pDiskAlmostFull, eval_time: 6m, exp_alerts: []}

  - name: the key file of a stays invalid, and that of b is being rewritten
    interval: 1m
    input_series:
      - {series: 'p2p_key_file_invalid{instance="a"}', values: 1x5 0x5}
      - {series: 'p2p_key_file_invalid{instance="b"}', values: 0x4 1 0x5}
    alert_rule_test:
      - {alertname: P2pKeyFileInvalid, eval_time: 4m, exp_alerts: []}
      - alertname: P2pKeyFileInvalid
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The cluster key file of a is invalid. Repair it before the next restart."}
      - {alertname: P2pKeyFileInvalid, eval_time: 6m, exp_alerts: []}

  - name: the control state of one tracker fails
    interval: 1m
    input_series:
      - {series: 'p2p_state_failing{instance="a"}', values: 1x5 0x5}
      - {series: 'p2p_state_failing{instance="b"}', values: 0x10}
    alert_rule_test:
      - {alertname: P2pControlStateFailing, eval_time: 4m, exp_alerts: []}
      - alertname: P2pControlStateFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The control state of a is unwritable or was corrupt. Its log says which."}
      - {alertname: P2pControlStateFailing, eval_time: 6m, exp_alerts: []}

  - name: a drain is forgotten
    interval: 1m
    input_series:
      - {series: 'p2p_agent_draining{instance="a"}', values: 1x360 0x5}
      - {series: 'p2p_agent_draining{instance="b"}', values: 0x365}
    alert_rule_test:
      - {alertname: P2pAgentLeftDrained, eval_time: 359m, exp_alerts: []}
      - alertname: P2pAgentLeftDrained
        eval_time: 360m
        exp_alerts:
          - exp_labels: {severity: info, instance: a}
            exp_annotations: {summary: "a has taken no replicas for six hours. If it stays, run `p2p drain --undo` there."}
      - {alertname: P2pAgentLeftDrained, eval_time: 361m, exp_alerts: []}

  - name: a tracker refuses connections once
    interval: 1m
    input_series:
      - {series: 'p2p_connections_turned_away_total{instance="a"}', values: 7x5 9x20}
    alert_rule_test:
      - {alertname: P2pConnectionsRefused, eval_time: 5m, exp_alerts: []}
      - alertname: P2pConnectionsRefused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The tracker at a refuses connections. Raise --handshakes-per-second."}
      - {alertname: P2pConnectionsRefused, eval_time: 20m, exp_alerts: []}

  - name: a follower fails
    interval: 1m
    input_series:
      - {series: 'p2p_rollout_failed_hosts{instance="a", name="app", id="ab"}', values: 2x5 0x5}
      - {series: 'p2p_rollout_failed_hosts{instance="b", name="app", id="ab"}', values: 2x5 0x5}
    alert_rule_test:
      - {alertname: P2pFollowerFailed, eval_time: 4m, exp_alerts: []}
      - alertname: P2pFollowerFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, name: app, id: ab}
            exp_annotations: {summary: "The newest release of app fails on 2 of its hosts. `p2p releases` says why."}
      - {alertname: P2pFollowerFailed, eval_time: 6m, exp_alerts: []}

  - name: a release is unhealthy on most hosts
    interval: 1m
    input_series:
      - {series: 'p2p_rollout_hosts{instance="a", name="app", id="ab"}', values: 4x10}
      - {series: 'p2p_rollout_failed_hosts{instance="a", name="app", id="ab"}', values: 2x2 3x2 0x4}
    alert_rule_test:
      - {alertname: P2pReleaseUnhealthy, eval_time: 3m, exp_alerts: []}
      - alertname: P2pReleaseUnhealthy
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, name: app, id: ab}
            exp_annotations: {summary: "Most hosts of app are unhealthy, or have fallen back. Look for an outage, or roll back or publish a fix."}
      - {alertname: P2pReleaseUnhealthy, eval_time: 6m, exp_alerts: []}

  - name: a rollout is stuck
    interval: 1m
    input_series:
      - {series: 'p2p_rollout_stalled_seconds{instance="a", name="app", id="ab"}', values: 0+60x21 0x5}
      - {series: 'p2p_rollout_stalled_seconds{instance="b", name="app", id="ab"}', values: 0+60x21 0x5}
    alert_rule_test:
      - {alertname: P2pRolloutStuck, eval_time: 20m, exp_alerts: []}
      - alertname: P2pRolloutStuck
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, name: app, id: ab}
            exp_annotations: {summary: "The rollout of app has made no progress for 20 minutes. The tracker's page shows its stage."}
      - {alertname: P2pRolloutStuck, eval_time: 22m, exp_alerts: []}

  - name: a host is left behind
    interval: 1m
    input_series:
      - {series: 'p2p_rollout_behind_hosts{instance="a", name="app", id="ab"}', values: 1x20 0x5}
      - {series: 'p2p_rollout_behind_hosts{instance="b", name="app", id="ab"}', values: 1x20 0x5}
    alert_rule_test:
      - {alertname: P2pHostLeftBehind, eval_time: 19m, exp_alerts: []}
      - alertname: P2pHostLeftBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, name: app, id: ab}
            exp_annotations: {summary: "The newest release of app has not reached 1 of its hosts. `p2p releases` lists them."}
      - {alertname: P2pHostLeftBehind, eval_time: 21m, exp_alerts: []}

  - name: a registry is down
    interval: 1m
    input_series:
      - {series: 'p2p_images_upstream_up{instance="a", upstream="r.example"}', values: 0x10 1x5}
    alert_rule_test:
      - {alertname: P2pRegistryUnreachable, eval_time: 9m, exp_alerts: []}
      - alertname: P2pRegistryUnreachable
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, upstream: r.example}
            exp_annotations: {summary: "a cannot reach r.example. `p2p images` there says why."}
      - {alertname: P2pRegistryUnreachable, eval_time: 11m, exp_alerts: []}

  - name: open files approach the limit
    interval: 1m
    input_series:
      - {series: 'process_open_fds{instance="a", job="p2p"}', values: 800 801 100}
      - {series: 'process_max_fds{instance="a", job="p2p"}', values: 1000x2}
    alert_rule_test:
      - {alertname: P2pOpenFilesNearLimit, eval_time: 0m, exp_alerts: []}
      - alertname: P2pOpenFilesNearLimit
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, job: p2p}
            exp_annotations: {summary: "a will soon run out of file descriptors."}
      - {alertname: P2pOpenFilesNearLimit, eval_time: 2m, exp_alerts: []}

  - name: a peer does not finish
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_peers{instance="a", complete="false"}', values: 1x360 0x5}
      - {series: 'p2p_tracker_peers{instance="a", complete="true"}', values: 9x365}
    alert_rule_test:
      - {alertname: P2pFetchesNotFinishing, eval_time: 359m, exp_alerts: []}
      - alertname: P2pFetchesNotFinishing
        eval_time: 360m
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {summary: "Some hosts have been fetching for six hours. The tracker's page shows which."}
      - {alertname: P2pFetchesNotFinishing, eval_time: 361m, exp_alerts: []}

  - name: an agent has fetched a part, and serves it
    interval: 1m
    input_series:
      - {series: 'p2p_tracker_peers{instance="a", complete="false"}', values: 1x365}
      - {series: 'p2p_agent_contents{instance="b", activity="fetching"}', values: 1x360 0x5}
    alert_rule_test:
      - alertname: P2pFetchesNotFinishing
        eval_time: 360m
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {summary: "Some hosts have been fetching for six hours. The tracker's page shows which."}
      - {alertname: P2pFetchesNotFinishing, eval_time: 361m, exp_alerts: []}
