# Installs p2p and runs one of its services.

- name: Check the installed version
  ansible.builtin.import_tasks: version.yml

- name: Refuse a removed flag, with which the agent would not start
  ansible.builtin.fail:
    msg: p2p_agent_flags has lanes, which p2p no longer accepts; rename it to threads
  when: p2p_service == "agent" and "lanes" in p2p_agent | map("lower")

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ p2p_package }}"
    dest: "/var/cache/p2p.{{ 'rpm' if p2p_package.endswith('.rpm') else 'deb' }}"
    mode: "0644"
  when: p2p_package != ""

- name: Install the .deb
  ansible.builtin.apt:
    deb: /var/cache/p2p.deb
    dpkg_options: "force-confdef,force-confold"
    allow_downgrade: true
  notify: Restart p2p
  when: p2p_package != "" and not p2p_package.endswith(".rpm")

- name: Install the .rpm
  ansible.builtin.command: rpm -U --oldpackage /var/cache/p2p.rpm
  environment:
    LC_ALL: C
  register: p2p_rpm
  changed_when: p2p_rpm.rc == 0
  failed_when: p2p_rpm.rc != 0 and "is already installed" not in p2p_rpm.stderr
  notify: Restart p2p
  when: p2p_package.endswith(".rpm")

- name: Install the release script
  ansible.builtin.import_tasks: script.yml
  when: p2p_service == "agent"

- name: Copy the cluster key
  ansible.builtin.copy:
    src: "{{ p2p_key }}"
    dest: /etc/p2p/cluster.key
    owner: root
    group: p2p
    mode: "0640"
  no_log: true # no restart: running services reload the key within seconds
  when: p2p_key != ""

- name: Write the configuration
  ansible.builtin.template:
    src: service.toml.j2
    dest: "/etc/p2p/{{ p2p_service }}.toml"
    mode: "0644"
  notify: Restart p2p

- name: Set the service up for its store
  ansible.builtin.command:
    cmd: p2p set-store --json
    # Without a configured store, it only has to remove the settings for an earlier one.
    removes: "{{ omit if p2p_agent.store | default('') else '/etc/systemd/system/p2p-agent.service.d/p2p-store.conf' }}"
  register: p2p_set_store
  changed_when: >-
    '"changed":true' in p2p_set_store.stdout
  notify: Restart p2p
  when: p2p_service == "agent" and not ansible_check_mode

- name: Restart the service if anything changed
  ansible.builtin.meta: flush_handlers

- name: Enable and start the service
  ansible.builtin.systemd:
    name: "p2p-{{ p2p_service }}"
    enabled: true
    state: started
    daemon_reload: "{{ p2p_package != '' }}"

- name: Wait until the agent is ready
  ansible.builtin.command: p2p status
  register: p2p_status
  retries: 10
  delay: 1
  until: p2p_status.rc == 0
  changed_when: false
  when: p2p_service == "agent"

- name: Set up the container runtimes
  ansible.builtin.command:
    argv: "{{ ['p2p', 'images', 'setup', '--mirror', p2p_images] + p2p_images_flags
      + (['--registry', [p2p_agent.registry] | flatten | join(',')] if p2p_agent.registry is defined else []) }}"
  register: p2p_images_setup
  changed_when: "'nothing to change' not in p2p_images_setup.stdout"
  when: p2p_service == "agent" and p2p_images != ""
