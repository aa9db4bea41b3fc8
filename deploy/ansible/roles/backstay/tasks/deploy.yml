# One command deploys all hosts of a cluster, because it must ask each of them before it creates a repository.
- name: Deploy each cluster from the controller
  vars:
    backstay_members: >-
      {{ ansible_play_hosts_all | zip(ansible_play_hosts_all | map('extract', hostvars, 'backstay_group') | map('default', ''))
         | selectattr('1', 'eq', backstay_group) | map('first') | list }}
    backstay_active: "{{ backstay_members | select('in', ansible_play_batch) | list }}"
    # A host that failed before this role, while gathering facts for example, is recognised by its inventory variable.
    backstay_failed: >-
      {{ ansible_play_hosts_all | zip(ansible_play_hosts_all | map('extract', hostvars, 'backstay_config') | map('default', ''))
         | selectattr('1', 'eq', backstay_config) | map('first') | union(backstay_members) | difference(ansible_play_hosts) }}
  backstay_deploy:
    program: "{{ backstay_program }}"
    config: "{{ backstay_config }}"
    cluster: "{{ backstay_cluster }}"
    hosts: "{{ backstay_active | map('extract', hostvars, 'backstay_host') | list }}"
    failed_hosts: "{{ backstay_failed }}"
    is_pending: "{{ backstay_active | map('extract', hostvars, 'backstay_is_pending') | map('default', false) is any }}"
    credentials: "{{ backstay_credentials }}"
    kit_file: "{{ backstay_recovery_kit }}"
    kit_text: "{{ backstay_recovery_kit_text }}"
    recipients: "{{ backstay_recipients }}"
  when: inventory_hostname == backstay_active[0]
  delegate_to: localhost
  become: false
  register: backstay_result
