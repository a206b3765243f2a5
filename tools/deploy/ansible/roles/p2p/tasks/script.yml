# Installs release.sh on the host.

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
    # A deployment that runs without root uses the installed script.
    force: "{{ p2p_script.stat.writeable | default(true) }}"
    mode: "0755"
