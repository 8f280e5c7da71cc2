#!/usr/bin/env tools/python
"""Installs the newest ansible-core from conda-forge, and runs a command with its path in ANSIBLE_PLAYBOOK.

Usage: with_newest_ansible.py COMMAND...
"""
import os
import subprocess
import sys

from tests.current.counterparts import Counterparts

if __name__ == "__main__":
    newest = Counterparts()
    newest.from_conda("ansible-core")
    environment = {**os.environ, "ANSIBLE_PLAYBOOK": str(newest.prefix / "bin/ansible-playbook")}
    sys.exit(subprocess.run(sys.argv[1:], env=environment, check=False).returncode)
