#!/bin/sh
# Packs the programs zkd and zke of the folder PROGRAMS into the folder OUTPUT:
#   pack.sh tar|deb|rpm VERSION amd64|arm64 PROGRAMS OUTPUT [DOCUMENT...]
set -eu
umask 022
format=$1 version=$2 architecture=$3 programs=$4 output=$(realpath "$5")
shift 5
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/zkensemble-$version
# dpkg and rpm sort 1.0.0~rc1 before 1.0.0.
sorted=$(echo "$version" | tr - '~')

install -D -t "$root/usr/bin" "$programs/zkd" "$programs/zke"
install -D -m 644 -t "$root/usr/lib/systemd/system" "$here"/*.service "$here"/*.timer
install -D -m 644 -t "$root/usr/share/doc/zkensemble" "$here/../LICENSE" "$@"
install -D -m 644 -t "$root/etc/zkd" "$here/zoo.cfg"
install -m 600 -t "$root/etc/zkd" "$here/backup.env"
install -D -m 644 "$here/needrestart.conf" "$root/etc/needrestart/conf.d/zkd.conf"

case $format in
tar)
    mv "$root"/usr/* "$root"
    rmdir "$root/usr"
    sed -i 's|/usr/bin/zk|/usr/local/bin/zk|' "$root"/lib/systemd/system/*.service
    install -t "$root" "$here/install.sh" "$here/after-install.sh"
    tar --create --gzip --sort=name --mtime=@0 --owner=0 --group=0 --directory "$work" \
        --file "$output/zkensemble-$version-linux-$architecture.tar.gz" "zkensemble-$version"
    ;;
deb)
    install -D "$here/after-install.sh" "$root/DEBIAN/postinst"
    install "$here/before-remove.sh" "$root/DEBIAN/prerm"
    find "$root/etc" -type f -printf '/etc/%P\n' | sort >"$root/DEBIAN/conffiles"
    cat >"$root/DEBIAN/control" <<END
Package: zkensemble
Version: $sorted
Architecture: $architecture
Maintainer: The zkensemble authors
Installed-Size: $(du -sk "$root" | cut -f1)
Depends: passwd
Section: net
Priority: optional
Homepage: https://github.com/zkensemble/zkensemble
Description: ZooKeeper-compatible coordination service
 The server zkd and the command line zke, with units for systemd.
END
    # Ubuntu's default is zstd, which Debian 11 cannot read.
    dpkg-deb --root-owner-group "-Z${DPKG_DEB_COMPRESSOR_TYPE:-xz}" --build "$root" \
        "$output/zkensemble_${version}_$architecture.deb"
    ;;
rpm)
    processor=$(echo "$architecture" | sed 's/amd64/x86_64/; s/arm64/aarch64/')
    cp "$here/after-install.sh" "$here/before-remove.sh" "$work"
    rpmbuild -bb --quiet --target "$processor-linux" --define "_topdir $work/rpm" --define "_dbpath $work/db" \
        --define "_buildhost localhost" --define "zke_version $sorted" --define "zke_root $root" \
        --define "zke_scripts $work" "$here/zkensemble.spec"
    mv "$work/rpm/RPMS/$processor"/*.rpm "$output/zkensemble-$version-1.$processor.rpm"
    ;;
*)
    echo "cannot pack $format: choose tar, deb or rpm" >&2
    exit 2
    ;;
esac
