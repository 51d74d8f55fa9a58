#!/usr/bin/env bash
# docs/tutorial.md, on the cluster of docs/deploy.md. m2 also plays the reader's own machine.

# shellcheck source=deploy.sh
source "$here/parts/deploy.sh"

# tutorial TEXT: prints a code block of the tutorial, with the addresses and the number of these machines.
tutorial() { manual docs/tutorial.md "$1" | sed -E 's/10\.0\.0\./192.0.2./g; s/--instances 5/--instances 3/'; }
own() { on m2 "$(guide BRUIT_TOKEN_FILE | sed -n 1p); $1"; }

# await_pages PATH PAGES: waits until HAProxy returns exactly these pages.
await_pages() { eventually m2 "curl -fsS 'http://192.0.2.1$1?[1-6]' | sort -u | xargs | grep -x '$2'"; }

step "start the web servers, and register them"
together "$(tutorial 'useradd --system web')"
for machine in "${machines[@]}"; do
    { tutorial 'handler_scopes ='; on "$machine" "cat $settings"; tutorial '[services.web]'; } >new.toml
    put "$machine" "$settings" <new.toml
    on "$machine" "$(tutorial 'systemctl restart bruit')"
done
own "$(tutorial 'wait --service web')"

step "add the load balancer"
on m1 "$(tutorial 'haproxy.cfg')"
await_pages / 'version 1 on m1 version 1 on m2 version 1 on m3'
own "$(tutorial "1/?[1-5]")"

step "configure the servers through a key"
each "$(tutorial 'tee /usr/local/bin/set-colour')"
each "$(tutorial 'DynamicUser=no')"
await_pages /colour blue
own "$(tutorial 'kv put config/colour green')"
await_pages /colour green

step "add the handlers, and a read-only dashboard beside one"
each "$(tutorial 'tee /usr/local/bin/deploy-web')"
set_setting m3 http '"127.0.0.1:7980"'
set_setting m3 http_auth '"read-only"'
on m3 "sed -i '/^tls_/d' $settings; systemctl restart bruit; bruit wait"
prints m3 'curl -fsS http://127.0.0.1:7980/v1/picture' m1
exits 4 m3 'bruit event deploy --agent http://127.0.0.1:7980' read-only
each 'bruit wait --ready --service web --instances 3'

step "deploy, without HAProxy's retries, so that they cannot hide a failure"
on m1 "sed -i.tutorial 's/retries 3/retries 0/' /etc/haproxy/haproxy.cfg; systemctl restart haproxy"
await_pages / 'version 1 on m1 version 1 on m2 version 1 on m3'
own "$(tutorial '> statuses')"$'\n'"$(tutorial 'query deploy 2'); touch finished; wait"
prints m2 'sort -u statuses | xargs' '^200$'
on m1 'mv /etc/haproxy/haproxy.cfg{.tutorial,}; systemctl restart haproxy'
await_pages / 'version 2 on m1 version 2 on m2 version 2 on m3'

step "a host loses power"
own "$(tutorial '> statuses')"$'\n'"sleep 2; $(tutorial 'touch finished')" >outcome &
client=$!
eventually m2 'test ! -e finished'
ip link set m3 down
crash m3
wait "$client"
cat outcome
grep -Eq '^web +m3 .* dead ' outcome || wrong "m3 is not listed as dead"
prints m2 'sort -u statuses | xargs' '^200$'

step "it returns, and has the key that was written meanwhile"
own 'bruit kv put config/colour red'
ip link set m3 up
boot m3
await_pages / 'version 2 on m1 version 2 on m2 version 2 on m3'
await_pages /colour red
