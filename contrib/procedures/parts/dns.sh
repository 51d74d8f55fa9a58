#!/usr/bin/env bash
# docs/dns.md: "Port 53" and "systemd-resolved".

machines=(m1 m2)
install_cluster
# The agent of m2 has another domain, and stands in for the site's name server.
set_setting m1 dns '{ address = "127.0.0.1:8600" }'
set_setting m2 dns '{ address = "192.0.2.2:53", domain = "site.example" }'

step "port 53 needs the drop-in"
exits 1 m2 'systemctl start bruit'
prints m2 'journalctl --sync; journalctl --unit bruit' '53.*[Pp]ermission denied'
manual docs/dns.md CAP_NET_BIND_SERVICE | drop_in m2
on m2 'systemctl restart bruit'
start_cluster
on m1 'bruit service add web --port 8080'
on m2 'bruit wait --service web; systemctl reload bruit'
for transport in +notcp +tcp; do prints m1 "dig @192.0.2.2 $transport +short web.service.site.example" '^192.0.2.1$'; done
prints m2 "cat /proc/$(main_pid m2)/status" '^CapEff:\s0+400$'

step "the drop-in for systemd-resolved replaces a global DNS="
on m1 'echo DNS=192.0.2.2 >>/etc/systemd/resolved.conf; systemctl restart systemd-resolved'
prints m1 'getent hosts m2.node.site.example' '^192.0.2.2 '
exits 2 m1 'getent hosts web.service.bruit'
manual docs/dns.md '[Resolve]' | put m1 /etc/systemd/resolved.conf.d/bruit.conf
on m1 'systemctl restart systemd-resolved'
prints m1 'getent hosts web.service.bruit' '^192.0.2.1 '
prints m1 'resolvectl dns' '^Global: 127.0.0.1:8600$'

step "a link of its own keeps the global DNS="
on m1 'rm /etc/systemd/resolved.conf.d/bruit.conf; systemctl restart systemd-resolved'
manual docs/dns.md resolvectl | put m1 /etc/systemd/system/bruit-dns.service
for command in 'enable --now bruit-dns' 'restart systemd-resolved' 'restart bruit-dns'; do
    on m1 "systemctl $command"
    eventually m1 'getent hosts web.service.bruit | grep "^192.0.2.1 "'
    prints m1 'getent hosts m2.node.site.example' '^192.0.2.2 '
done
