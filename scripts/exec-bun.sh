# Makes the next `bun` command replace the shell that sources this file. Otherwise dash would stay
# between npm and the server, and forward no signals. package.json cannot use `exec` itself, because
# Windows lacks it.
# shellcheck shell=sh
bun() { exec bun "$@"; }
# The shell continues after `||`, as it does on Windows. Only that last command gets the arguments.
false
