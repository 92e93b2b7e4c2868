# shellcheck shell=bash
# The programs that the tests use besides Go. A test whose program is missing is skipped.

# Each entry is PROGRAM:DEBIAN-PACKAGE.
programs=(chromium:chromium curl:curl nginx:nginx promtool:prometheus python3:python3 strace:strace)
PATH=$PWD/bin/node/bin:$PATH:$PWD/bin/prometheus/usr/bin:$PWD/bin/nginx/usr/sbin

is_installed() { command -v "$1" >/dev/null; }

can_install() { is_installed apt-get && [ "$EUID" = 0 ]; }

# unpack_program PACKAGE PATH extracts one program into bin/PACKAGE. Installing the package would start a server.
unpack_program() {
  mkdir -p "bin/$1"
  (cd "bin/$1" && rm -f ./*.deb && apt-get download "$1")
  dpkg-deb --fsys-tarfile "bin/$1"/*.deb | tar -x -C "bin/$1" "$2"
}

install_package() {
  apt-get update -q
  case $1 in
  nginx) unpack_program nginx ./usr/sbin/nginx ;;
  prometheus) unpack_program prometheus ./usr/bin/promtool ;;
  *) apt-get install -q -y --no-install-recommends "$1" ;;
  esac
}

# install_node provides the version of Node.js that .node-version requires. Debian's is older.
install_node() {
  local required
  required=$(cat .node-version)
  if is_installed node && [ "$(node --print 'parseInt(process.versions.node)')" -ge "$required" ]; then return; fi
  if ! is_installed micromamba; then
    echo "install Node.js $required or later, or micromamba" >&2
    return 1
  fi
  micromamba create --yes --prefix "$PWD/bin/node" --override-channels --channel conda-forge "nodejs=$required"
}

# install_programs fails if an installation does, so that a machine which can run every test skips none.
install_programs() {
  local entry
  install_node
  for entry in "${programs[@]}"; do
    if ! is_installed "${entry%:*}" && can_install; then install_package "${entry#*:}" >/dev/null; fi
    command -v "${entry%:*}" || echo "${entry%:*} is not installed: its tests are skipped"
  done
  if ! is_installed micromamba && ! python3 -c 'import ensurepip' 2>/dev/null && can_install; then
    install_package python3-venv >/dev/null
  fi
}

# if_installed PROGRAM COMMAND... runs the command, or skips the step if the program is missing and cannot be installed.
if_installed() {
  if ! is_installed "$1" && ! can_install; then
    echo "$1 is not installed"
    exit "${skipped:?}"
  fi
  "${@:2}"
}
