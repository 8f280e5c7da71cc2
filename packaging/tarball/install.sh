#!/bin/sh
# Installs or upgrades Chronos in /usr/local, with its systemd services and users. Run it as root, without arguments.
set -eu
. packaging/lifecycle.sh

[ $# -eq 0 ] || fail "install.sh takes no arguments. It installs Chronos in $PREFIX; chronos-uninstall removes it."
[ "$(id -u)" -eq 0 ] || fail 'only root can install Chronos. Use sudo, or try it without installing: ./chronos dev'
machine=@MACHINE@
[ "$(uname -m)" = $machine ] || fail "this download is for $machine, but this machine is $(uname -m). Use its download."
before_install
missing=
for library in libssl.so.3 libcurl.so.4 libpam.so.0; do
    ldconfig -p | grep -qF "$library (" || missing="$missing $library"
done
[ -z "$missing" ] || fail "this system lacks$missing. Install OpenSSL 3, libcurl and PAM first:" \
    '"apt install libssl3 libcurl4 libpam0g" or "dnf install openssl-libs libcurl pam".'
[ -d /usr/share/zoneinfo ] || warn 'schedules with a time zone need the package tzdata'
# A removed package of release 0.4.0 does not know that the tarball uses the same directories.
postrm=/var/lib/dpkg/info/chronos.postrm
[ ! -e $postrm ] || grep -qF "$TARBALL_FILES" $postrm ||
    fail 'a purge of the removed chronos package would delete the data of this installation.' \
        "To prevent that, run: rm $postrm"

# Copies the file $1 to the path $2 below the prefix, with the mode $3. A running program keeps its old file.
put() {
    install -D -m "$3" "$1" "$PREFIX/$2.new"
    mv -f "$PREFIX/$2.new" "$PREFIX/$2"
}

cd "$(dirname "$0")"
umask 022
if [ ! -f chronos ] || [ ! -d lib ] || [ ! -d share ]; then
    fail "$PWD does not contain the whole tarball. Unpack it again."
fi
files=$(find lib share -type f && echo bin/chronos && echo sbin/chronos-uninstall)
old=$(cat "$TARBALL_FILES" 2>/dev/null) || old=

# The list and the uninstaller come first, so that an interrupted installation can be removed.
mkdir -p "${TARBALL_FILES%/*}"
printf '%s\n%s\n' "$files" "$old" >"$TARBALL_FILES"
put uninstall.sh sbin/chronos-uninstall 755
find lib share -type f | while read -r file; do put "$file" "$file" 644; done
put chronos bin/chronos 755
echo "$old" | grep -vxF "$files" | while read -r file; do
    [ -z "$file" ] || rm -f "$PREFIX/$file"
done
echo "$files" >"$TARBALL_FILES"

echo "Installed Chronos @VERSION@ in $PREFIX. To remove it, run: $PREFIX/sbin/chronos-uninstall"
after_install
