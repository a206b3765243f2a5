# What may be set in an inventory. Files are looked for on the machine that runs Ansible.

# agent or tracker
p2p_service: agent
# The Debian package. Empty: p2p is on the hosts already, from a repository of yours.
p2p_package: ""
# The cluster's key, made by `p2p keygen -o`. Empty: the cluster is open, who has a link may fetch.
p2p_key: ""
# Where agents announce what they have: ["HOST:PORT", ...]
p2p_tracker_addresses: []

# Where a host is, as a variable of it or of its group: rack-17
p2p_zone: ""

# Where each agent offers its registry mirror: "127.0.0.1:7949". The container runtimes of the hosts are then set up to ask it
# first, and none is restarted: `p2p images setup` on a host says what is left to do. Empty: no mirror, and no change to them.
p2p_images: ""

# Flags of `p2p agent`: each line of /etc/p2p/agent.toml. `man p2p-agent` explains them.
p2p_agent: "{{ {'tracker': p2p_tracker_addresses, 'zone': p2p_zone, 'images': p2p_images} | combine(p2p_agent_flags) }}"
p2p_agent_flags: {}
# p2p_agent_flags: {max-size: 200GiB, max-idle: 30d, replica-space: 100GiB, metrics: "0.0.0.0:7948"}

# Flags of `p2p tracker`: each line of /etc/p2p/tracker.toml.
p2p_tracker: "{{ {'listen': '0.0.0.0:7000'} | combine(p2p_tracker_flags) }}"
p2p_tracker_flags: {}
# p2p_tracker_flags: {metrics: "0.0.0.0:9090", http: "127.0.0.1:9091"}

# How many versions stay in p2p_folder/releases, with the present one.
p2p_keep: 3
# What a host runs after its switch, by sh: "systemctl reload app".
p2p_then: ""
# More flags of `p2p fetch`: ["--copy", "link"] saves disk space by read-only hard links to the store.
p2p_fetch_flags: []
