# Seeds p2p_path through this host's agent, and records the link.

- name: Check the installed version
  ansible.builtin.import_tasks: version.yml

- name: List p2p_path
  ansible.builtin.command:
    argv: [ls, -A, --, "{{ p2p_path }}"] # for a file, it prints the name
  register: p2p_listed
  check_mode: false
  changed_when: false

- name: Refuse an empty build
  ansible.builtin.fail:
    msg: "{{ p2p_path }} is empty; refusing to deploy an empty release. Check that the build has succeeded, and set p2p_path to its folder"
  when: not p2p_listed.stdout

# Without --agent, `p2p seed` would serve files that the agent cannot read from its own process, and never end. With it, they are
# copied into the store. An agent at another default socket is this user's own, and can read the same files.
- name: Check that the agent is running
  ansible.builtin.shell: |
    socket=${P2P_AGENT:-/run/p2p/agent.sock}
    if p2p status --agent "$socket" >/dev/null 2>&1; then echo "--agent=$socket"; else p2p status >/dev/null; fi
  register: p2p_agent_flag
  changed_when: false

- name: Seed p2p_path
  ansible.builtin.command:
    argv: "{{ ['p2p', 'seed', '--private', p2p_private, p2p_path] + p2p_agent_flag.stdout_lines | default([]) }}"
  register: p2p_published
  changed_when: false
  failed_when: false

- name: Report why p2p_path cannot be seeded
  ansible.builtin.fail:
    # p2p's advice names flags, which a playbook does not take.
    msg: "{{ p2p_published.stderr | default('', true) | replace('--private ', '-e p2p_private=')
      | regex_replace('pass --no-agent [^.]*', 'move the build out of /tmp, which the service cannot see')
      or p2p_published.msg }}"
  when: p2p_published.rc | default(0) != 0

- name: Show the messages of the seeder
  ansible.builtin.import_tasks: messages.yml
  vars:
    p2p_stderr: "{{ p2p_published.stderr_lines | default([]) }}"

- name: Print the link, for hosts that fetch it later
  ansible.builtin.debug:
    var: p2p_published.stdout_lines[0]
  when: not ansible_check_mode

- name: Record the link
  ansible.builtin.set_fact:
    p2p_published_link: "{{ '' if ansible_check_mode else p2p_published.stdout_lines[0] }}"
