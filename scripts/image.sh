#!/bin/sh
# Builds the container image of a Debian package with buildah: image.sh PACKAGE [NAME].
# BASE names the base image. Without it, debootstrap makes one of this machine's release, from MIRROR. That needs root.
set -eu
package=$1
name=${2:-ebla}

place=$(mktemp -d)
container=""
base=""
clean() {
    [ -z "$container" ] || buildah rm "$container" >/dev/null
    [ -z "$base" ] || buildah rmi "$base" >/dev/null 2>&1 || true
    rm -rf --one-file-system "$place"
}
trap clean EXIT

if [ -z "${BASE:-}" ]; then
    if [ "$(id -u)" != 0 ]; then
        echo "image: debootstrap needs root: run this as root, or name a base image in BASE" >&2
        exit 1
    fi
    release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
    debootstrap --variant=minbase "$release" "$place/root" ${MIRROR:+"$MIRROR"} >&2
    rm -rf "$place"/root/var/cache/apt/archives/*.deb "$place"/root/var/lib/apt/lists/*
    # These are copies of this machine's files.
    rm -f "$place/root/etc/hostname" "$place/root/etc/resolv.conf"
    container=$(buildah from scratch)
    buildah add --quiet "$container" "$place/root" / >/dev/null
    buildah config --env PATH=/usr/sbin:/usr/bin:/sbin:/bin "$container"
    base=$(buildah commit --quiet --format docker "$container")
fi

mkdir "$place/context"
cp "$package" "$place/context/ebla.deb"
# The OCI format has no health check.
buildah build --format docker --build-arg "BASE=${BASE:-$base}" --tag "$name" \
    --file "$(dirname "$0")/../packaging/Containerfile" "$place/context"
