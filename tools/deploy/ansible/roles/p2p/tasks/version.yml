# Fails on a host whose p2p is too old. A host without p2p passes.

- name: Read the installed version
  ansible.builtin.command: p2p --version
  register: p2p_version
  check_mode: false
  changed_when: false
  failed_when: false

- name: Refuse a version before 0.9.0
  ansible.builtin.fail:
    msg: this host runs a version of p2p before 0.9.0; upgrade all hosts to 0.9.0 first, with its playbooks, and only then to a later version
  when: p2p_version.stdout | default('') is match('p2p 0[.][1-8][.]')
