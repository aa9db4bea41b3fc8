- name: Check that the configuration is specified
  ansible.builtin.assert:
    that: backstay_config != ""
    fail_msg: set backstay_config to the path of this cluster's backstay.toml on the controller
    quiet: true

# Facts make the role's defaults visible to the other hosts. They do not contain secrets.
- name: Record each host's cluster and connection settings
  ansible.builtin.set_fact:
    backstay_group: "{{ backstay_config }}#{{ backstay_cluster }}"
    backstay_host:
      name: "{{ inventory_hostname }}"
      address: "{{ ansible_host | default(inventory_hostname) }}"
      port: "{{ ansible_port | default('') | string }}"
      user: "{{ ansible_user | default('') }}"
      key_file: "{{ ansible_ssh_private_key_file | default(ansible_private_key_file | default('')) }}"
      arguments: "{{ ansible_ssh_common_args | default('') }} {{ ansible_ssh_extra_args | default('') }}"

- name: Install backstay
  ansible.builtin.import_tasks: install.yml
  when: backstay_package != ""

- name: Deploy backstay
  ansible.builtin.import_tasks: deploy.yml
