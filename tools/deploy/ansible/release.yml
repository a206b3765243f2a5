# Deploys a release to all hosts: fetches it into p2p_folder/releases/ID, then switches p2p_folder/current atomically.
#
#   ansible-playbook -i inventory.ini release.yml -e p2p_folder=/srv/app -e p2p_path=/builds/app-1.4
#   ansible-playbook -i inventory.ini release.yml -e p2p_folder=/srv/app -e p2p_link='p2p://...'
#
# p2p_link may also be the id of a release that the hosts have kept, or its first 8 or more digits.
# p2p_path is on the first publisher, or on this machine if there is none. The agent there seeds it, in place if the user p2p
# can read it, and otherwise from a pinned copy in its store. Your login must be in the group p2p, which can read all of the store.
# A release with files that other users cannot read is refused, unless p2p_private is keep or open.
# A failed host does not stop the others. Run the playbook again for hosts
# that were down.

- name: Seed the release
  hosts: "{{ (groups['p2p_publishers'] | default([]) + ['localhost'])[0] }}"
  gather_facts: false
  tasks:
    - name: Seed p2p_path
      ansible.builtin.import_role:
        name: p2p
        tasks_from: publish
      when: p2p_path is defined

- name: Deploy the release
  hosts: p2p_hosts
  gather_facts: false
  become: true
  tasks:
    - name: Fetch the release and make it current
      ansible.builtin.import_role:
        name: p2p
        tasks_from: release
