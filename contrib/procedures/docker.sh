#!/usr/bin/env bash
# Docker on the machine m1, which has the sources in ~/bruit. No machine has a route out, so the images of registries are stand-ins.

root=$cache/engines guide=docs/kubernetes.md

# boot_engines MACHINE...
boot_engines() {
    local machine
    boot "$@"
    for machine; do
        # The settings below net belong to the machine's own network. An engine's overlays cannot lie on the machine's overlay.
        on "$machine" 'mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net
            for engine in containerd docker; do mount --mkdir -t tmpfs tmpfs /var/lib/$engine; done
            rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf'
    done
}

# stand_in TAG PROGRAMS [INSTRUCTION...]: makes an image of busybox and of these programs of the machine.
stand_in() {
    local instruction changes=''
    for instruction in 'ENV PATH=/usr/bin:/bin' "${@:3}"; do changes+=" --change ${instruction@Q}"; done
    on m1 "cd \$(mktemp -d); chmod 755 .; mkdir -p bin usr/bin; mkdir -m 1777 tmp prometheus
        cp /usr/bin/busybox bin; chroot . /bin/busybox --install -s /bin
        for program in $2; do
            cp \$program usr/bin
            { ldd \$program || true; } | { grep -o ' /[^ ]*\|/lib64[^ ]*' || true; } | xargs -r cp --parents -t .
        done
        tar -c . | docker import $changes - $1"
}

start_docker() {
    step "start Docker"
    boot_engines m1
    tar -C "$repository" -c .dockerignore Cargo.{toml,lock} LICENSE-{APACHE,MIT} crates contrib | on m1 'mkdir bruit; tar -C bruit -x'
    put m1 /etc/docker/daemon.json <<<'{"exec-opts": ["native.cgroupdriver=cgroupfs"]}'
    on m1 'systemctl start docker; docker version; docker compose version'
    tar -C "$cache/base-image" -c . | on m1 'docker import - debian:bookworm-slim'
    stand_in busybox:1.37 ''

    # This toolchain compiles nothing: its cargo names the binary under test as the result.
    put m1 toolchain/cargo <<'END'
#!/bin/sh
echo '{"executable":"/opt/bruit"}'
END
    put m1 toolchain/Dockerfile <<'END'
FROM debian:bookworm-slim
COPY bruit /opt/
COPY ca-certificates.crt /etc/ssl/certs/
COPY --chmod=755 cargo /usr/bin/
RUN ln -s true /usr/bin/strip
END
    on m1 'cp /packages/bruit /etc/ssl/certs/ca-certificates.crt toolchain; docker build --tag rust:1-bookworm toolchain'
}

# guide TEXT: prints a script that runs the guide's code block with that text, in the sources on m1.
guide() { echo "cd bruit; $(manual "$guide" "$1")"; }

# inline TEXT: prints the command in the guide's prose that starts with the text.
inline() { grep -o "\`$1[^\`]*\`" "$repository/$guide" | tr -d '`' || wrong "$guide has no command: $1"; }
