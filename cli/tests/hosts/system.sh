#!/bin/sh
# Installs Debian with systemd, ZooKeeper, and the user admin, who has sudo and ssh, in the folder $1.
# The caller provides mount, PID and UTS namespaces.
set -eu
root=$1
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
unset TMPDIR JAVA_HOME
umask 022
chmod 755 "$root"
mkdir -p "$root/etc/dpkg/dpkg.cfg.d"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
# The glibc of this release must be at least as new as that of the machine that builds the programs.
debootstrap --variant=minbase --force-check-gpg trixie "$root"
cp /etc/hosts "$root/etc/hosts"
apt-config dump Acquire | grep -E '::(Proxy|Check-)' >"$root/etc/apt/apt.conf.d/network" || true
mount -t proc -o ro proc "$root/proc"
chroot "$root" sh -eu <<'END'
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
apt-get update
apt-get install --yes --no-install-recommends systemd-sysv dbus sudo openssh-server curl zookeeperd </dev/null
apt-get clean
rm -r /usr/sbin/policy-rc.d /etc/apt/apt.conf.d/network /var/lib/apt/lists/*
: >/etc/resolv.conf
: >/etc/machine-id

useradd --create-home --password '*' admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
mkdir /home/admin/.ssh
ssh-keygen -q -t ed25519 -N '' -f /home/admin/.ssh/id_ed25519
cp /home/admin/.ssh/id_ed25519.pub /home/admin/.ssh/authorized_keys
chown -R admin: /home/admin
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts
echo 'UsePAM no' >/etc/ssh/sshd_config.d/test.conf

# The hosts share their kernel with the machine, and have neither a console nor a way to the internet.
systemctl mask systemd-binfmt.service systemd-sysctl.service systemd-modules-load.service systemd-remount-fs.service \
    proc-sys-fs-binfmt_misc.automount getty.target fstrim.timer apt-daily.timer apt-daily-upgrade.timer
systemctl disable zookeeper
END
