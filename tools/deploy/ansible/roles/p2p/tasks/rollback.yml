# Rolls p2p_folder back to its previous release if p2p_bad is current.

- name: Check the installed version
  ansible.builtin.import_tasks: version.yml

- name: Check the shared paths
  ansible.builtin.import_tasks: shared.yml

- name: Install the release script
  ansible.builtin.import_tasks: script.yml

- name: Roll back to the previous release
  ansible.builtin.command:
    argv: "{{ ['/usr/local/lib/p2p-release.sh', p2p_folder, 'rollback', '-']
      + (['--shared'] | product([p2p_shared] | flatten | select) | flatten)
      + (['--unshare'] | product([p2p_unshare] | flatten | select) | flatten)
      + (['--before', '$BEFORE_COMMAND'] if p2p_before else [])
      + (['--then', p2p_then] if p2p_then else []) }}"
    stdin: "{{ p2p_bad }}"
  # Ansible expands variables in argv once. This indirection leaves those within the command, such as $PWD, to its shell.
  environment: "{{ {'BEFORE_COMMAND': p2p_before} if p2p_before else {} }}"
  register: p2p_rolled_back
  vars:
    ansible_no_target_syslog: true # keeps the link out of the log
  changed_when: (p2p_rolled_back.stdout_lines | last | default('')).startswith('rolled back')

- name: Show the messages of the rollback
  ansible.builtin.import_tasks: messages.yml
  vars:
    p2p_stderr: "{{ p2p_rolled_back.stderr_lines | default([]) }}"
