#!/usr/bin/env bash
# docs/access.md: certificates and tokens under systemd.

machines=(m1 m2)
install_cluster
start_cluster

# issue LIFETIME: writes fullchain.pem and privkey.pem on m1, and installs them as the manual says.
issue() {
    on m1 "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=m1 \
            -addext subjectAltName=IP:192.0.2.1 -keyout privkey.pem -out request.pem
        openssl ca -batch -notext -config ca.cnf -in request.pem -out fullchain.pem -enddate \$(date -u -d '$1' +%y%m%d%H%M%SZ)"
    follow m1 docs/access.md fullchain.pem
}

# remote TOKEN: prints the start of a command that uses m1's API.
remote() { echo "bruit --agent https://192.0.2.1:7980 --ca-file ca.pem --token-file $1.token"; }

# Checks that m1 presents the certificate that was issued last.
assert_served() {
    on m1 'openssl s_client -connect 192.0.2.1:7980 </dev/null | openssl x509 | cmp - fullchain.pem'
}

step "install a certificate and two tokens"
put m1 ca.cnf <<'END'
[ca]
default_ca = own
[own]
certificate = ca.pem
private_key = ca.key
database = issued
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
copy_extensions = copy
policy = names
[names]
commonName = supplied
END
on m1 'touch issued
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=CA -keyout ca.key -out ca.pem'
issue '90 days'
set_setting m1 http '"192.0.2.1:7980"'
set_setting m1 http_auth '"require"'
set_setting m1 tls_cert '"/etc/bruit/tls.crt"'
set_setting m1 tls_key '"/etc/bruit/tls.key"'
on m1 "for name in kept revoked; do bruit tokens generate \$name --scope read >>$settings; done"
validate m1
on m1 'systemctl restart bruit; bruit wait'
for file in ca.pem kept.token revoked.token; do copy m1 m2 $file; done
for token in kept revoked; do prints m2 "$(remote $token) members" m2; done
exits 4 m2 "$(remote kept) kv put colour blue" scope
prints m2 'curl -sS --cacert ca.pem -w "\n%{http_code}" https://192.0.2.1:7980/v1/members' '^401$'
on m1 'useradd --groups bruit,bruit-handlers alice'
exits 1 m1 'runuser -u alice -- cat /etc/bruit/tls.key' 'Permission denied'

step "a renewal needs no restart"
pid=$(main_pid m1)
issue '12 seconds'
assert_served
assert_pid m1 "$pid"
await_metric m1 'bruit_tls_certificate_expiry_seconds [0-9]+'

step "an expired certificate fails a health check"
await_metric m1 'bruit_health_check\{check="certificate"\} 0'
exits 1 m1 'bruit health' 'certificate.*expired'
# For a client, the certificate is valid until the end of its last second.
sleep 1
exits 4 m2 "$(remote kept) members" expired

step "it stops neither a restart nor gossip"
validate m1
on m1 'systemctl restart bruit'
assert_whole
on m2 'curl -fsS http://192.0.2.1:9946/readyz'
exits 1 m1 'bruit health' 'certificate.*expired'

step "it does not block the revocation of a token"
status='curl -sS --insecure -o /dev/null -w %{http_code} -H "Authorization: Bearer $(cat $token)" https://192.0.2.1:7980/v1/members'
prints m2 "token=revoked.token; $status" '^200$'
on m1 "sed -i '/^\[tokens.\"revoked\"\]/,/^scopes/d' $settings; systemctl reload bruit"
prints m2 "token=revoked.token; $status" '^401$'
prints m2 "token=kept.token; $status" '^200$'

step "a renewal cures it"
issue '90 days'
assert_served
on m1 'bruit wait --healthy'
prints m2 "$(remote kept) members" m2
exits 4 m2 "$(remote revoked) members" token
