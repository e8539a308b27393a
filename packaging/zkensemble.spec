# pack.sh defines the macros zke_*.
Name: zkensemble
Version: %{zke_version}
Release: 1
Summary: ZooKeeper-compatible coordination service
License: Apache-2.0
URL: https://github.com/zkensemble/zkensemble
# The programs are static, and may be for another architecture: they are neither examined nor stripped.
AutoReqProv: no
Requires(post): /usr/sbin/useradd, coreutils, findutils
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

%description
The server zkd and the command line zke, with units for systemd.

%install
cp -a "%{zke_root}/." "%{buildroot}"

%post -f %{zke_scripts}/after-install.sh

%preun -f %{zke_scripts}/before-remove.sh

%files
/usr/bin/*
/usr/lib/systemd/system/*
/usr/share/doc/zkensemble
%dir /etc/zkd
%config(noreplace) /etc/zkd/*
%config(noreplace) /etc/needrestart/conf.d/zkd.conf
