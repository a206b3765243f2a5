# Fails if p2p_shared or p2p_unshare is a text that was meant as a list. `-e NAME=VALUE` always gives a text, which is one path.

- name: Refuse several paths in one text
  ansible.builtin.fail:
    msg: >-
      {{ item }} is the text '{{ lookup('vars', item) }}', which would be one path.
      Pass a list, also for a path that has a comma: -e '{"{{ item }}": ["log/", ".env"]}'
  loop: [p2p_shared, p2p_unshare]
  when: lookup('vars', item, default=[]) is string and lookup('vars', item) is search(',|^[[].*[]]$')
