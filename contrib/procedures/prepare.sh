#!/usr/bin/env bash
# Sourced by ./run. Provides what the parts need: the root file systems, the packages and the Kubernetes programs.

root_packages=systemd,systemd-sysv,systemd-resolved,dbus,sudo,curl,jq,openssl,bind9-dnsutils,iproute2,procps,busybox,haproxy
engine_packages=systemd,systemd-sysv,dbus,curl,jq,bind9-dnsutils,iproute2,procps,iptables,ca-certificates,busybox-static
engine_packages+=,containerd,runc,containernetworking-plugins,docker.io,docker-cli,docker-buildx,docker-compose,prometheus
kubernetes_packages=(kubernetes-server kubernetes-node kubernetes-client etcd coredns)

# selected PATTERN: whether the name of a selected part matches the extended pattern.
selected() { grep -Eqx "$1" < <(printf '%s\n' "${parts[@]}"); }
needs_systemd() { grep -Eqvx 'kubernetes|compose|pods|applications' < <(printf '%s\n' "${parts[@]}"); }
needs_engines() { selected 'compose|pods|applications'; }
needs_kubernetes() { selected 'kubernetes|pods|applications'; }
needs_package() { needs_systemd || { needs_engines && [[ ! -v given[binary] ]]; }; }
needs_old_package() { selected 'upgrade|downgrade'; }
has_kubernetes() { [[ $(cat "$cache/kubernetes/complete" 2>/dev/null) == "${kubernetes_packages[*]}" ]]; }

check_tools() {
    local tools=(unshare:util-linux nsenter:util-linux setpriv:util-linux findmnt:util-linux ip:iproute2) missing='' tool
    if needs_systemd || needs_engines; then tools+=(debootstrap:debootstrap apt-get:apt pgrep:procps); fi
    if needs_package && [[ ! -v given[package] ]]; then tools+=(dh:debhelper cargo:Rust); fi
    if needs_old_package && [[ ! -v given[old-package] ]]; then tools+=(git:git dh:debhelper cargo:Rust); fi
    if needs_kubernetes; then
        tools+=(openssl:openssl)
        has_kubernetes || tools+=(micromamba:conda-forge)
    fi
    for tool in $(printf '%s\n' "${tools[@]}" | sort -u); do
        command -v "${tool%:*}" >/dev/null || missing+=", ${tool%:*} (from ${tool#*:})"
    done
    [[ -z $missing ]] || fail "missing tools: ${missing#, }"
}

# logged NAME MESSAGE COMMAND...
logged() {
    local log=$cache/logs/$1.log
    echo "$2 (log: $log)"
    "${@:3}" >"$log" 2>&1 || { tail -n 15 "$log" >&2; fail "that failed"; }
}

host_release() { sed -n 's/^VERSION_CODENAME=//p' /etc/os-release; }

# install_debian DIRECTORY RELEASE PACKAGES
install_debian() {
    local mirror
    [[ $(cat "$1.complete" 2>/dev/null) != "$3" ]] || return 0
    mirror=$(apt-get indextargets --format '$(REPO_URI)' "Codename: $(host_release)" 'Origin: Debian' | sed -n 1p)
    [[ -n $mirror ]] || fail "apt knows no mirror of Debian $(host_release): run \`apt-get update\`"
    rm -rf "$1" "$1.complete"
    # In namespaces of its own, an interrupted debootstrap leaves no mounts behind.
    logged debootstrap "Installing Debian $2 in $1" unshare --mount --pid --fork --kill-child --mount-proc \
        debootstrap --variant=minbase --include="$3" "$2" "$1" "$mirror"
    rm -f "$1"/var/cache/apt/archives/*.deb "$1"/var/lib/apt/lists/*_* "$1/etc/hostname"
    : >"$1/etc/machine-id"
    echo "$3" >"$1.complete"
}

# By default the machines run the host's release, so that they can run a binary that was linked here.
prepare_root() {
    local release=${given[release]:-$(host_release)}
    root=$cache/root-$release
    install_debian "$root" "$release" "$root_packages"
}

# Debian 13 is the first with Compose 2. The base image has the host's release, and libfaketime to make old tombstones.
prepare_engines() {
    install_debian "$cache/engines" trixie "$engine_packages"
    # Each machine starts only the engine that it needs.
    rm -f "$cache"/engines/etc/systemd/system/*.wants/{containerd,docker,prometheus,cni-dhcp}.*
    install_debian "$cache/base-image" "$(host_release)" libfaketime
    if [[ -v given[binary] ]]; then
        install "${given[binary]}" "$work/packages/bruit"
    else
        dpkg-deb --extract "$work/packages/new.deb" "$work/unpacked"
        mv "$work/unpacked/usr/bin/bruit" "$work/packages"
    fi
}

# package_binary NAME TREE BINARY: packages a binary with the files of a source tree, without the slow default compression.
package_binary() {
    logged "build-$1" "Packaging $3" env DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1 \
        "$2/contrib/debian/build" --binary "$3" --out "$work/$1"
    mv "$work/$1"/*.deb "$work/packages/$1.deb"
}

prepare_package() {
    if [[ -v given[package] ]]; then
        cp "${given[package]}" "$work/packages/new.deb"
    elif [[ -v given[binary] ]]; then
        package_binary new "$repository" "${given[binary]}"
    else
        logged build-new "Building the production package" "$repository/contrib/debian/build" --out "$work/new"
        mv "$work/new"/*.deb "$work/packages/new.deb"
        cp "$work/packages/new.deb" "$cache/new.deb"
    fi
}

unpack_old_commit() {
    git -C "$repository" cat-file -e "$old_commit^{commit}" || fail "the git history lacks commit $old_commit"
    mkdir "$work/tree"
    git -C "$repository" archive "$old_commit" | tar -x -C "$work/tree"
}

prepare_old_package() {
    local built=$cache/$old_commit.deb
    if [[ -v given[old-binary] ]]; then
        unpack_old_commit
        package_binary old "$work/tree" "${given[old-binary]}"
        return
    fi
    if [[ ! -v given[old-package] && ! -e $built ]]; then
        unpack_old_commit
        logged build-old "Building the package of $old_commit" "$work/tree/contrib/debian/build" --out "$work/old"
        mv "$work/old"/*.deb "$built"
    fi
    cp "${given[old-package]:-$built}" "$work/packages/old.deb"
}

prepare_kubernetes() {
    if has_kubernetes; then return; fi
    rm -rf "$cache/kubernetes"
    # With this home, micromamba keeps its downloads and its list of environments out of the user's.
    logged micromamba "Installing Kubernetes" env HOME="$work" MAMBA_ROOT_PREFIX="$work/mamba" micromamba create --yes \
        --prefix "$cache/kubernetes" --override-channels --channel conda-forge "${kubernetes_packages[@]}"
    echo "${kubernetes_packages[*]}" >"$cache/kubernetes/complete"
}
