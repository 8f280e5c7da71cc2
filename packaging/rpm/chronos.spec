# Packs the files that tools/dist.py has staged. That script also fills in the names between at signs.
Name: chronos
Version: @VERSION@
Release: 1
Summary: @SUMMARY@
License: Apache-2.0
Packager: @MAINTAINER@
# Libraries are named by their files, because their packages differ between distributions. The automatic search would
# miss libcurl, which is loaded on demand, and libpam, which an embedded program uses.
AutoReqProv: no
Requires: libssl.so.3(OPENSSL_3.0.0)(64bit), libcrypto.so.3(OPENSSL_3.0.0)(64bit)
Requires: libcurl.so.4()(64bit), libpam.so.0(LIBPAM_1.4)(64bit), tzdata
Requires: glibc >= @GLIBC@
Requires(pre): glibc >= @GLIBC@, /usr/bin/getconf, /usr/bin/sort, /usr/bin/sed, /usr/bin/grep
Requires(post): /usr/sbin/useradd, /usr/bin/sed, /usr/bin/grep
Recommends: ca-certificates

%description
@DESCRIPTION@

%install
cp -a %{staged}/. %{buildroot}

# The argument of a script is the number of versions that will be installed afterwards.
%pre
set -e
. packaging/lifecycle.sh
before_install

%post
set -e
. packaging/lifecycle.sh
after_install

%preun
set -e
[ "$1" -eq 0 ] || exit 0
. packaging/lifecycle.sh
before_removal

%postun
set -e
[ "$1" -eq 0 ] || exit 0
. packaging/lifecycle.sh
disable_services
after_removal

%files
%defattr(-,root,root,-)
%doc /usr/share/doc/chronos
%license /usr/share/licenses/chronos
@FILES@
