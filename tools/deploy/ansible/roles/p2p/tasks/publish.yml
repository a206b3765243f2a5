# Seeds p2p_path through this host's agent, and records the link.

- name: Check the installed version
  ansible.builtin.import_tasks: version.yml

- name: Check that the agent is running
  ansible.builtin.command: p2p status
  changed_when: false

- name: Seed p2p_path
  ansible.builtin.command:
    argv: [p2p, seed, "{{ p2p_path }}"]
  environment:
    P2P_SEED_PRIVATE: "{{ p2p_private }}"
  register: p2p_published
  changed_when: false

- name: Print the link, for hosts that fetch it later
  ansible.builtin.debug:
    var: p2p_published.stdout_lines[0]

- name: Record the link
  ansible.builtin.set_fact:
    p2p_published_link: "{{ p2p_published.stdout_lines[0] }}"
