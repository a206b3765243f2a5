# Makes all hosts follow a name: each installs every new release by itself. See docs/names.md.
#
#   ansible-playbook -i inventory.ini follow.yml -e p2p_name_link='p2p://app@...' -e p2p_folder=/srv/app -e 'p2p_then="systemctl restart app"'
#
# Ansible splits the text of -e at spaces, so a hook needs both pairs of quotes.
# p2p_shared, p2p_unshare and p2p_before are optional; see roles/p2p/defaults/main.yml.

- name: Follow a name
  hosts: p2p_hosts
  gather_facts: false
  become: true
  vars:
    p2p_then: ""
    p2p_keep: 3
    p2p_follow_flags: [] # such as ["--check", "curl -fsS localhost:8080/health", "--rollback-on-failure"]
  tasks:
    - name: Check the installed version
      ansible.builtin.import_tasks: roles/p2p/tasks/version.yml
    - name: Check the shared paths
      ansible.builtin.import_tasks: roles/p2p/tasks/shared.yml
    - name: Copy the script
      ansible.builtin.copy:
        src: "{{ playbook_dir }}/../follow.sh"
        dest: /usr/local/lib/p2p-follow.sh
        mode: "0755"
    - name: Start the follower
      ansible.builtin.command:
        argv: "{{ ['/usr/local/lib/p2p-follow.sh', p2p_folder, 'follow', '-', '--keep', p2p_keep | string]
          + (['--shared'] | product([p2p_shared | default([])] | flatten | select) | flatten)
          + (['--unshare'] | product([p2p_unshare | default([])] | flatten | select) | flatten)
          + (['--before', '$BEFORE_COMMAND'] if p2p_before | default('') else [])
          + (['--then', p2p_then] if p2p_then else []) + p2p_follow_flags }}"
        stdin: "{{ p2p_name_link }}"
      # Ansible expands variables in argv once. This indirection leaves those within the command, such as $PWD, to its shell.
      environment: "{{ {'BEFORE_COMMAND': p2p_before} if p2p_before | default('') else {} }}"
      register: p2p_follow
      changed_when: "'unchanged' not in p2p_follow.stdout_lines[-1]"
