#!/usr/bin/env bash
# Sourced by ./run. Provides what the parts need: the machines' root file system, the packages and the Kubernetes programs.

root_packages=systemd,systemd-sysv,systemd-resolved,dbus,sudo,curl,jq,openssl,bind9-dnsutils,iproute2,procps

selected() { [[ " ${parts[*]} " == *" $1 "* ]]; }
needs_machines() { [[ ${parts[*]} != kubernetes ]]; }

check_tools() {
    local tools=(unshare:util-linux nsenter:util-linux setpriv:util-linux findmnt:util-linux ip:iproute2) missing='' tool
    if needs_machines; then
        tools+=(debootstrap:debootstrap apt-get:apt pgrep:procps)
        [[ -v given[package] ]] || tools+=(dh:debhelper cargo:Rust)
    fi
    if selected upgrade && [[ ! -v given[old-package] ]]; then tools+=(git:git dh:debhelper cargo:Rust); fi
    if selected kubernetes; then
        tools+=(openssl:openssl)
        [[ -e $cache/kubernetes/complete ]] || tools+=(micromamba:conda-forge)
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

# By default the machines run the host's release, so that they can run a binary that was linked here.
prepare_root() {
    local release mirror
    release=${given[release]:-$(host_release)}
    root=$cache/root-$release
    [[ $(cat "$root.complete" 2>/dev/null) != "$root_packages" ]] || return 0
    mirror=$(apt-get indextargets --format '$(REPO_URI)' "Codename: $(host_release)" 'Origin: Debian' | sed -n 1p)
    [[ -n $mirror ]] || fail "apt knows no mirror of Debian $(host_release): run \`apt-get update\`"
    rm -rf "$root" "$root.complete"
    # In namespaces of its own, an interrupted debootstrap leaves no mounts behind.
    logged debootstrap "Installing Debian $release for the machines" unshare --mount --pid --fork --kill-child --mount-proc \
        debootstrap --variant=minbase --include="$root_packages" "$release" "$root" "$mirror"
    rm -f "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/*_* "$root/etc/hostname"
    : >"$root/etc/machine-id"
    echo "$root_packages" >"$root.complete"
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
    [[ ! -e $cache/kubernetes/complete ]] || return 0
    rm -rf "$cache/kubernetes"
    # With this home, micromamba keeps its downloads and its list of environments out of the user's.
    logged micromamba "Installing Kubernetes" env HOME="$work" MAMBA_ROOT_PREFIX="$work/mamba" micromamba create --yes \
        --prefix "$cache/kubernetes" --override-channels --channel conda-forge kubernetes-server kubernetes-client etcd
    touch "$cache/kubernetes/complete"
}
