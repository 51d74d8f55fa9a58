#!/usr/bin/env bash
# docs/sites.md, "Run as a service". m1 is the office and m2 a shop, each a cluster of its own.

unit=bruit-mirror@prices directory=/etc/bruit/mirrors/prices

# Gives the office a new self-signed certificate, and copies that to office.pem at the shop.
renew() {
    on m1 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=office \
        -addext subjectAltName=DNS:office.example.org -out fullchain.pem -keyout privkey.pem'
    follow m1 docs/access.md fullchain.pem
    # Open connections would outlast a reload.
    on m1 'systemctl restart bruit; bruit wait'
    copy m1 m2 fullchain.pem office.pem
}

assert_copies() {
    local value=$SRANDOM
    on m1 "bruit kv put prices/tea $value"
    eventually m2 "bruit kv get prices/tea | grep -x $value"
}

step "boot an office and a shop, and install the package"
boot m1 m2
for machine in m1 m2; do
    machines=("$machine")
    on $machine "apt-get install -y /packages/new.deb; bruit keys generate --out $key"
    configure $machine
    on $machine 'systemctl enable --now bruit; bruit init; bruit wait'
done
renew
set_setting m1 http '"192.0.2.1:7980"'
set_setting m1 http_auth '"require"'
set_setting m1 tls_cert '"/etc/bruit/tls.crt"'
set_setting m1 tls_key '"/etc/bruit/tls.key"'
on m1 "bruit tokens generate north --scope read:kv:prices/ >>$settings"
copy m1 m2 north.token
on m2 'echo 192.0.2.1 office.example.org >>/etc/hosts'
set_setting m2 handler_scopes '["read", "execute:queries", "write:kv:prices/"]'
machines=(m1 m2)
each 'systemctl restart bruit; bruit wait'

step "without a CA file, the mirror trusts the system's certificates"
on m2 'cat office.pem >>/etc/ssl/certs/ca-certificates.crt'
follow m2 docs/sites.md "enable --now $unit"
assert_copies

step "it trusts ca.pem"
renew
follow m2 docs/sites.md "$directory/ca.pem"
on m2 "systemctl restart $unit"
assert_copies

step "it follows a renewal without a restart"
pid=$(main_pid m2 $unit)
renew
eventually m2 "journalctl _PID=$pid --identifier bruit | grep 'cannot trust the certificate'"
follow m2 docs/sites.md "$directory/ca.pem"
assert_copies
assert_pid m2 "$pid" $unit

step "ARGUMENTS can name another CA file"
renew
on m2 "install -m 644 office.pem /etc/bruit/office.pem
    sed -i '/^ARGUMENTS=/s|\$| --remote-ca-file /etc/bruit/office.pem|' $directory/conf
    systemctl restart $unit"
assert_copies

step "it opens the cursor that root has written with --force"
on m2 "systemctl stop $unit; umask 077
    bruit kv mirror prices/ --from https://office.example.org:7980 --force --cursor /var/lib/bruit-mirror-prices/cursor \
        --remote-token-file north.token --remote-ca-file office.pem
    systemctl start $unit"
assert_copies

step "it resumes after a power cut"
crash m2
boot m2
on m2 'echo 192.0.2.1 office.example.org >>/etc/hosts'
assert_copies

step "it serves metrics"
on m2 "sed -i '/^ARGUMENTS=/s|\$| --metrics 192.0.2.2:9947 --except prices/drafts/|' $directory/conf; systemctl restart $unit"
assert_copies
eventually m1 'curl -fsS http://192.0.2.2:9947/metrics | grep "^bruit_mirror_lag_seconds "'
