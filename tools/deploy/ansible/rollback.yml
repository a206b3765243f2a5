# Rolls back the hosts on which p2p_bad (a link or an id) is current. Nothing is fetched or deleted.
#
#   ansible-playbook -i inventory.ini rollback.yml -e p2p_folder=/srv/app -e p2p_bad=ID
#
# Each host returns to its own previous release. To put all hosts on the same one, release its link.

- name: Roll back
  hosts: p2p_hosts
  gather_facts: false
  become: true
  tasks:
    - name: Roll back to the previous release
      ansible.builtin.import_role:
        name: p2p
        tasks_from: rollback

    - name: Refuse an id that no host has
      ansible.builtin.fail:
        msg: "no host has a release {{ p2p_bad }}, so nothing was rolled back; take the id from `p2p deploy {{ p2p_folder }} status`"
      run_once: true
      when: >-
        ansible_play_hosts_all | map('extract', hostvars) | map(attribute='p2p_rolled_back.stdout', default='')
        | reject('match', 'unknown ') | list | length == 0
