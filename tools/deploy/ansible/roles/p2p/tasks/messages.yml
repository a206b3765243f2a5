# Shows the warnings among the lines in p2p_stderr. With a hook it shows all lines, since hooks write to p2p's stderr.

- name: Show warnings and the output of hooks
  ansible.builtin.debug:
    # A hook may print a link. Ansible marks a command's output as unsafe, and so evaluates no template in it.
    msg: "{{ p2p_messages | map('regex_replace', p2p_secret_pattern, p2p_secret_replacement) | list }}"
  vars:
    p2p_messages: "{{ p2p_stderr | select('match', '' if p2p_before or p2p_then else 'p2p [0-9:.]+ warning: ') | list }}"
    p2p_secret_pattern: '([pP]2[pP]://[^#\s]*#)[A-Za-z0-9_-]+'
    p2p_secret_replacement: '\1[redacted]'
  when: p2p_messages | length > 0
