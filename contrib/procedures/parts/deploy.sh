#!/usr/bin/env bash
# docs/deploy.md, from the installation to a client's first write.

# guide TEXT: prints a code block of the guide, with the addresses and the number of these machines.
guide() { manual docs/deploy.md "$1" | sed -E 's/10\.0\.0\./192.0.2./g; s/(--members|--ack) 5/\1 3/'; }

step "boot m1 m2 m3, and install the package"
boot m1 m2 m3
together "cp /packages/new.deb bruit_new.deb; $(guide 'bruit_*.deb')"

step "write the settings, and create the secrets"
guide 'bootstrap = "manual"' | put m1 bruit.toml
on m1 "$(guide 'keys generate')"
on m1 "$(guide 'openssl req')"

step "start the agents"
for file in bruit.toml cluster.key fullchain.pem privkey.pem; do
    for machine in m2 m3; do copy m1 $machine $file; done
done
each "$(guide 'install -m 640 -g bruit bruit.toml')"
each "$(guide 'enable --now bruit')"

step "create the cluster, and check it"
on m1 "$(guide 'sudo bruit init')"
each "$(guide 'sudo bruit health')"
copy m1 m2 ops.token
on m2 "$(guide BRUIT_TOKEN_FILE)"
prints m3 'bruit kv get config/colour' '^blue$'
exits 4 m3 'bruit members --agent https://192.0.2.1:7980 --ca-file fullchain.pem' token
