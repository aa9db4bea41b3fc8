- name: Install the package
  become: "{{ backstay_become }}"
  vars:
    backstay_file: "{{ backstay_cache_dir }}/{{ backstay_package | urlsplit('path') | basename }}"
    backstay_release_dir: "{{ backstay_install_dir }}/{{ backstay_file | basename | regex_replace('[.]tar[.]gz$', '') }}"
  block:
    - name: Check the package type
      ansible.builtin.assert:
        that: backstay_file is search('[.](deb|rpm|tar[.]gz)$')
        fail_msg: backstay_package must be a .deb, .rpm or .tar.gz file
        quiet: true

    - name: Create the package cache directory
      ansible.builtin.file:
        path: "{{ backstay_cache_dir }}"
        state: directory
        mode: "0755"

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ backstay_package }}"
        dest: "{{ backstay_file }}"
        mode: "0644"
      when: backstay_package is not url
      register: backstay_copied

    - name: Download the package
      ansible.builtin.get_url:
        url: "{{ backstay_package }}"
        dest: "{{ backstay_file }}"
        checksum: "{{ backstay_package_checksum }}"
        mode: "0644"
      when: backstay_package is url
      register: backstay_downloaded

    # In check mode, a new package has not reached the host, so no later task can examine it.
    - name: Record whether the package is on the host
      ansible.builtin.set_fact:
        backstay_is_pending: "{{ ansible_check_mode and (backstay_copied is changed or backstay_downloaded is changed) }}"

    - name: Install the .deb package
      ansible.builtin.apt:
        deb: "{{ backstay_file }}"
      when: backstay_file is search('[.]deb$') and not backstay_is_pending

    - name: Detect the package manager
      ansible.builtin.setup:
        gather_subset: ["!all", "!min", pkg_mgr]
      when: backstay_file is search('[.]rpm$')

    - name: Install the .rpm package
      ansible.builtin.package:
        name: "{{ backstay_file }}"
        disable_gpg_check: true
      when: backstay_file is search('[.]rpm$') and not backstay_is_pending

    - name: Install the archive
      when: backstay_file is search('[.]tar[.]gz$') and not backstay_is_pending
      block:
        - name: Create the directory for this release
          ansible.builtin.file:
            path: "{{ backstay_release_dir }}"
            state: directory
            mode: "0755"

        - name: Unpack the archive
          ansible.builtin.unarchive:
            src: "{{ backstay_file }}"
            dest: "{{ backstay_release_dir }}"
            remote_src: true
            extra_opts: [--strip-components=1, --no-same-owner]

        - name: Link the binary
          ansible.builtin.file:
            src: "{{ backstay_release_dir }}/backstay"
            dest: "{{ backstay_bin_dir }}/backstay"
            state: link
