# Installs release.sh on the host, and registers p2p_version.

- name: Read the installed version
  ansible.builtin.command: p2p --version
  register: p2p_version
  check_mode: false
  changed_when: false
  failed_when: p2p_version.rc != 0 and not ansible_check_mode # a dry run has not installed the package

- name: Look for an installed release script
  ansible.builtin.stat:
    path: /usr/local/lib/p2p-release.sh
    get_checksum: false
    get_mime: false
    get_attributes: false
  register: p2p_script

- name: Copy the release script
  ansible.builtin.copy:
    src: release.sh
    dest: /usr/local/lib/p2p-release.sh
    # A host that stays at 0.1.0 keeps the script of that version. A deployment that runs without root uses the installed script.
    force: "{{ '0.1.0' not in p2p_version.stdout | default('') and p2p_script.stat.writeable | default(true) }}"
    mode: "0755"
