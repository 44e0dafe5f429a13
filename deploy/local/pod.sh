#!/bin/sh
# Run a command as in a pod: with the software of this machine, and otherwise an empty disk of its own.
#   unshare --mount sh pod.sh HUB_FOLDER SOFTWARE:FOLDERS COMMAND...
# The command also sees the current folder, where the Gateway has put the certificates of its cluster.
set -eu
hub=$1 software=$2
shift 2
root=$hub/pod

empty() { mkdir -p "$root$1" && mount -t tmpfs tmpfs "$root$1"; }
share() { mkdir -p "$root$1" && mount --rbind "$1" "$root$1"; }

empty ""
mkdir "$root/tmp"
share /dev
empty /dev/shm
IFS=:
for folder in /proc /sys /etc /run/systemd/resolve /usr /bin /lib /lib64 $software; do
  if [ -d "$folder" ]; then share "$folder"; fi
done
# The homes of the users may be inside one of those.
empty "$hub"
share "$PWD"
HOME=/tmp exec unshare --root="$root" --wd="$PWD" "$@"
