# Makes p2p_link, or the release that was just seeded, current in p2p_folder.

- name: Check the installed version
  ansible.builtin.import_tasks: version.yml

- name: Check the shared paths
  ansible.builtin.import_tasks: shared.yml

- name: Install the release script
  ansible.builtin.import_tasks: script.yml

- name: Fetch the release and make it current
  ansible.builtin.command:
    argv: "{{ ['/usr/local/lib/p2p-release.sh', p2p_folder, 'release', '-', '--keep', p2p_keep | string, '--private', p2p_private]
      + (['--shared'] | product([p2p_shared] | flatten | select) | flatten)
      + (['--unshare'] | product([p2p_unshare] | flatten | select) | flatten)
      + (['--before', '$BEFORE_COMMAND'] if p2p_before else [])
      + (['--then', p2p_then] if p2p_then else []) + ['--'] + p2p_fetch_flags }}"
    # stdin keeps the link out of the process list.
    stdin: "{{ p2p_link | default(hostvars[(groups['p2p_publishers'] | default([]) + ['localhost'])[0]].p2p_published_link)
      | mandatory('set p2p_link, or p2p_path with a --limit that includes the first publisher, or localhost if there is none') }}"
  # Ansible expands variables in argv once. This indirection leaves those within the command, such as $PWD, to its shell.
  environment: "{{ {'BEFORE_COMMAND': p2p_before} if p2p_before else {} }}"
  register: p2p_released
  vars:
    ansible_no_target_syslog: true # keeps the link out of the log
  changed_when: (p2p_released.stdout_lines | last | default('')).startswith('released')
  failed_when: p2p_released.rc | default(1) not in [0, 2]

- name: Report why the release is refused
  ansible.builtin.fail:
    # Only a seeder can open private files, so the advice of --private open stays.
    msg: "{{ p2p_released.stderr | replace('--private keep', '-e p2p_private=keep') or p2p_released.msg }}"
  when: p2p_released.rc | default(0) == 2

- name: Show the messages of the release
  ansible.builtin.import_tasks: messages.yml
  vars:
    p2p_stderr: "{{ p2p_released.stderr_lines | default([]) }}"
