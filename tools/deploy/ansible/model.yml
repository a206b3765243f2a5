# Starts a server on all hosts while its files are still being fetched there: docs/mount.md.
#
#   ansible-playbook -i inventory.ini model.yml -e p2p_link='p2p://...' -e 'model_server="/usr/bin/model-server --weights /srv/model"'

- name: A model server on a mount
  hosts: p2p_hosts
  gather_subset: ["!all"]
  become: true
  vars:
    model_folder: /srv/model
    model_units:
      model-files: |
        [Unit]
        Description=The model's files, fetched while they are read
        Wants=network-online.target
        After=network-online.target

        [Service]
        Type=notify
        StandardInput=file:/etc/p2p/model.link
        CacheDirectory=p2p-mounts
        ExecStart=/usr/bin/p2p mount - {{ model_folder }} --allow-others --cache /var/cache/p2p-mounts --stall-timeout 5m
        Restart=on-failure
      model-server: |
        [Unit]
        Description=The model server
        BindsTo=model-files.service
        After=model-files.service

        [Service]
        ExecStart={{ model_server }}
        Restart=on-failure

        [Install]
        WantedBy=multi-user.target
  tasks:
    - name: Check the installed version
      ansible.builtin.import_tasks: roles/p2p/tasks/version.yml
    - name: Install FUSE
      ansible.builtin.package:
        name: "{{ ['fuse3'] if ansible_facts.pkg_mgr == 'apt' else ['fuse3', 'fuse3-libs'] }}"
    - name: Write the link
      ansible.builtin.copy:
        content: "{{ p2p_link }}\n"
        dest: /etc/p2p/model.link
        mode: "0600"
      no_log: true
    - name: Write the units
      ansible.builtin.copy:
        content: "{{ item.value }}"
        dest: "/etc/systemd/system/{{ item.key }}.service"
        mode: "0644"
      loop: "{{ model_units | dict2items }}"
    - name: Start the server on the link's files
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: restarted
        daemon_reload: true
        enabled: "{{ item == 'model-server' }}"
      loop: [model-files, model-server]
