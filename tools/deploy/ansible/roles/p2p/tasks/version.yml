# Fails on a host whose p2p is too old. A host without p2p passes.

- name: Read the installed version
  ansible.builtin.command: p2p --version
  register: p2p_version
  check_mode: false
  changed_when: false
  failed_when: false

- name: Refuse a version before 0.8.0
  ansible.builtin.fail:
    msg: this host's p2p is older than p2p 0.8.0; upgrade every host to 0.8.0 first, with the playbooks of 0.8.0, and then to this version
  when: p2p_version.stdout | default('') is match('p2p 0[.][1-7][.]')
