# Variables for the inventory. Paths are on the machine that runs Ansible.

# agent or tracker
p2p_service: agent
# The package: a .deb, or a file whose name ends in .rpm. Empty: p2p is already installed on the hosts.
p2p_package: ""
# The cluster key, made by `p2p keygen -o`. Empty: the cluster is open, and anyone with a link can fetch.
p2p_key: ""
# The agents' trackers: ["HOST:PORT", ...]
p2p_tracker_addresses: []

# The host's rack or availability zone, as a host or group variable: rack-17
p2p_zone: ""

# The address of each agent's registry mirror: "127.0.0.1:7949". The hosts' container runtimes are configured to try it first.
# They are not restarted: `p2p images setup` on a host prints the remaining steps. Empty: no mirror.
p2p_images: ""
# Further flags of `p2p images setup`: ["--best-effort"] accepts that a runtime skips a registry.
p2p_images_flags: []

# Flags of `p2p agent`: each line of /etc/p2p/agent.toml. `man p2p-agent` explains them.
p2p_agent: "{{ {'tracker': p2p_tracker_addresses, 'zone': p2p_zone, 'images': p2p_images} | combine(p2p_agent_flags) }}"
p2p_agent_flags: {}
# p2p_agent_flags: {store: /data/p2p, max-size: 200GiB, max-idle: 30d, replica-space: 100GiB, metrics: "0.0.0.0:7948"}

# Flags of `p2p tracker`: each line of /etc/p2p/tracker.toml.
p2p_tracker: "{{ {'listen': '0.0.0.0:7000'} | combine(p2p_tracker_flags) }}"
p2p_tracker_flags: {}
# p2p_tracker_flags: {metrics: "0.0.0.0:9090", http: "127.0.0.1:9091"}

# The number of releases to keep in p2p_folder/releases, including the current one.
p2p_keep: 3
# For files of a release that other users cannot read: refuse, keep (private, for the owner of p2p_folder) or open (to all users).
p2p_private: refuse
# Paths of a release that become symlinks into p2p_folder/shared: ["log/", ".env"]. With a final slash, a missing folder is created.
p2p_shared: []
# Later releases keep those paths, until this list ends them.
p2p_unshare: []
# A shell command that each host runs in a new release, before it switches: "./manage.py migrate".
p2p_before: ""
# A shell command that each host runs after it switches releases: "systemctl reload app".
p2p_then: ""
# More flags of `p2p fetch`: ["--copy", "link"] saves disk space by read-only hard links to the store.
p2p_fetch_flags: []
