#!/bin/sh
# Installs, upgrades, removes and purges the package with apt: without systemd as in a container, then with it.
# Then runs the manual's commands that secure the package's service, and those that make a service of the tarball.
# $1 is the package, $2 a later version of it, and $3 the tarball. `cargo xtask dist --try` starts this with mounts and a network
# of its own.
#
# The root is this system's with a layer in memory over it. A second systemd runs there, as process 1 of its own namespace and in
# a control group of its own; it ends with the trial.
set -eu

root=/mnt/root

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

expect() { # what is, then what should be
    [ "$1" = "$2" ] || fail "'$1' instead of '$2'"
}

package() { # what apt-get does, then with what
    apt-get "$@" -qq -o Dpkg::Use-Pty=0
}

install_package() {
    package install --allow-downgrades --reinstall "$1"
}

health() {
    lipno --config /etc/lipno/lipno.toml health
}

prepare() {
    ip link set lo up
    mount -t tmpfs tmpfs /mnt
    mkdir /mnt/changes /mnt/work "$root" /mnt/control
    mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/changes,workdir=/mnt/work "$root"
    mount -t proc proc "$root/proc"
    mount -t sysfs -o ro sysfs "$root/sys"
    for folder in tmp run dev sys/fs/cgroup; do
        mount -t tmpfs -o mode=755 tmpfs "$root/$folder"
    done
    for device in null zero full random urandom tty; do
        touch "$root/dev/$device"
        mount --bind "/dev/$device" "$root/dev/$device"
    done
    # The unit's PrivateDevices= takes them over.
    mkdir "$root/dev/pts"
    mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
    ln -s pts/ptmx "$root/dev/ptmx"
    mkdir -m 1777 "$root/dev/shm"
    chmod 1777 "$root/tmp"
    # Nothing of a package or a service that this system has.
    rm -rf "$root/var/lib/lipno" "$root/etc/lipno" "$root"/etc/systemd/system/*.wants "$root/usr/sbin/policy-rc.d"
    mkdir "$root/run/try"
    cp "$0" "$root/run/try/service.sh"
    cp "$1" "$root/run/try/first.deb"
    cp "$2" "$root/run/try/later.deb"
    tar -xf "$3" -C "$root/run/try"
}

in_root() {
    chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive "$@" </dev/null
}

without_systemd() {
    echo "== install without systemd"
    dpkg --purge lipno 2>/dev/null || true
    install_package /run/try/first.deb
    expect "$(stat -c '%U:%G %a' /var/lib/lipno /etc/lipno/lipno.toml | tr '\n' ' ')" "lipno:lipno 750 root:lipno 640 "
    expect "$(getent passwd lipno | cut -d: -f6,7)" /var/lib/lipno:/usr/sbin/nologin
    if health 2>/run/try/health; then fail "healthy without a broker"; fi
    grep -q refused /run/try/health || fail "$(cat /run/try/health)"
    package purge lipno
    [ ! -e /var/lib/lipno ] || fail "an empty folder stays"
}

boot() {
    mount -t proc proc "$root/proc"
    mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
    for unit in systemd-udevd systemd-udev-trigger systemd-modules-load systemd-sysctl systemd-random-seed; do
        ln -sf /dev/null "$root/etc/systemd/system/$unit.service"
    done
    cat >"$root/etc/systemd/system/try.service" <<'END'
[Unit]
Requires=basic.target
After=basic.target
[Service]
Type=oneshot
Environment=DEBIAN_FRONTEND=noninteractive
ExecStart=/bin/sh /run/try/service.sh with-systemd
ExecStopPost=/bin/systemctl --force --force poweroff
StandardOutput=append:/run/try/said
StandardError=inherit
END
    exec chroot "$root" /usr/bin/env -i container=lipno /lib/systemd/systemd --unit=try.service --log-target=null --show-status=no
}

process() {
    systemctl show --property MainPID --value lipno
}

with_systemd() {
    trap '[ -e /run/try/passed ] || systemctl status --no-pager lipno' EXIT
    echo "== install"
    install_package /run/try/first.deb
    expect "$(systemctl is-enabled lipno) $(systemctl is-active lipno)" "enabled active"
    # Started means that it serves.
    health
    grep -q "^Seccomp:.2" "/proc/$(process)/status" || fail "the service is not confined"
    echo "kept over an upgrade" | kcat -P -b 127.0.0.1:9092 -t kept
    [ -z "$(find /var/lib/lipno ! -user lipno -o -perm /o+rwx)" ] || fail "others have rights to the data"

    echo "== upgrade, with a config that was changed"
    echo "num.partitions = 3" >>/etc/lipno/lipno.toml
    before=$(process)
    install_package /run/try/later.deb
    grep -q "num.partitions = 3" /etc/lipno/lipno.toml || fail "the config is gone"
    expect "$(stat -c '%U:%G %a' /etc/lipno/lipno.toml)" "root:lipno 640"
    [ "$(process)" != "$before" ] || fail "the old version still runs"
    health
    expect "$(kcat -C -q -e -b 127.0.0.1:9092 -t kept)" "kept over an upgrade"

    echo "== upgrade of a broker that was stopped"
    systemctl stop lipno
    expect "$(systemctl show --property Result --value lipno)" success
    install_package /run/try/first.deb
    expect "$(systemctl is-active lipno)" inactive
    systemctl start lipno

    echo "== kill"
    before=$(process)
    systemctl kill --signal KILL lipno
    sleep 7
    [ "$(process)" != "$before" ] || fail "not started again"
    health

    echo "== remove, install again, purge"
    package remove lipno
    [ ! -e /usr/bin/lipno ] || fail "the binary is still there"
    [ -e /etc/lipno/lipno.toml ] || fail "removed with its config"
    expect "$(kcat -L -b 127.0.0.1:9092 -m 1 2>&1 | grep -c 'broker 1')" 0
    install_package /run/try/later.deb
    expect "$(kcat -C -q -e -b 127.0.0.1:9092 -t kept)" "kept over an upgrade"
    package purge lipno
    [ ! -e /etc/lipno ] || fail "purged without its config"
    [ -d /var/lib/lipno/logs ] || fail "the data is gone"
}

from_manual() { # a page of the tarball's docs, then words that stand before the commands
    commands=$(awk -v words="$2" 'index($0, words) { found = 1 } found && /^```/ { if (inside++) exit; next } inside' \
        /run/try/lipno-*/docs/"$1")
    [ -n "$commands" ] || fail "$1 has no commands after '$2'"
    # This is root already, and the broker's name must resolve.
    sh -euc "$(echo "$commands" | sed 's/sudo //g; s/broker1.example.com/localhost/')"
}

secured() {
    echo "== secure the service"
    install_package /run/try/first.deb
    from_manual operate/security.md "With the Debian package, use these commands"
    health
    expect "$(kcat -F /etc/lipno/secure/librdkafka.properties -C -q -e -t kept)" "kept over an upgrade"
    if kcat -L -b 127.0.0.1:9092 -m 1 >/dev/null 2>&1; then fail "the plain port is still open"; fi
    if kcat -F /etc/lipno/secure/librdkafka.properties -X security.protocol=SSL -L >/dev/null 2>&1; then
        fail "it answers without a login"
    fi
    package purge lipno
    rm -r /etc/lipno /var/lib/lipno
    userdel lipno
}

tarball() {
    echo "== the tarball as a service"
    cd /run/try/lipno-*/
    from_manual operate/install.md "To run it as a systemd service"
    expect "$(systemctl is-enabled lipno) $(systemctl is-active lipno)" "enabled active"
    echo '{"country": "Czechia"}' | kcat -P -b 127.0.0.1:9092 -t orders
    lipno sql "SELECT country FROM orders" | grep Czechia
}

case "$1" in
without-systemd) without_systemd ;;
with-systemd)
    with_systemd
    secured
    tarball
    touch /run/try/passed
    ;;
boot) boot ;;
*)
    prepare "$@"
    in_root sh /run/try/service.sh without-systemd
    mount -t cgroup2 cgroup2 /mnt/control
    group=/mnt/control/lipno-try-$$
    mkdir "$group"
    # `sh -c` moves itself into the group before its namespaces begin there. Powering off ends process 1 by a signal.
    sh -c 'echo $$ >"$1/cgroup.procs" && exec unshare --cgroup --pid --ipc --uts --fork --kill-child sh "$2" boot' \
        sh "$group" "$0" >"$root/run/try/boot" 2>&1 </dev/null || true
    sleep 1
    find "$group" -depth -type d -exec rmdir {} \;
    cat "$root/run/try/said" || cat "$root/run/try/boot"
    [ -e "$root/run/try/passed" ] || fail "the package with systemd"
    echo "the Debian package and the tarball: ok"
    ;;
esac
