#!/bin/sh
# Removes the files of install.sh. With --purge, it also deletes the settings and the data.
set -eu
. packaging/lifecycle.sh

[ "$*" = '' ] || [ "$*" = --purge ] || fail "usage: $0 [--purge]. With --purge, the settings and the data are deleted too."
[ "$(id -u)" -eq 0 ] || fail 'only root can remove Chronos. Use sudo.'
[ ! -e /usr/bin/chronos ] || fail 'a package has installed Chronos. Remove it with apt or dnf.'

if [ -f "$TARBALL_FILES" ]; then
    before_removal
    while read -r file; do
        [ -z "$file" ] || rm -f "$PREFIX/$file"
    done <"$TARBALL_FILES"
    rm "$TARBALL_FILES"
    for directory in lib share/doc share/licenses; do
        [ ! -d "$PREFIX/$directory/chronos" ] || find "$PREFIX/$directory/chronos" -type d -empty -delete
    done
    disable_services
    after_removal
elif [ $# -eq 0 ]; then
    fail "Chronos is not installed in $PREFIX."
fi

if [ $# -eq 0 ]; then
    echo 'Chronos is removed. Its settings and data remain in /etc/chronos and /var/lib/chronos*.'
else
    purge
    echo 'Chronos is removed, with its settings and data.'
fi
