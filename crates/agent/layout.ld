/* Keeps the code that an idle agent does not run apart from the code that it does.
 *
 * Linux maps 64 KiB or more of the executable around each page that a process touches. An idle
 * agent runs a fifth of the code, but in the compiler's order that makes nine tenths of it
 * resident. Each line below gathers one group of functions by their mangled names, and the first
 * match wins. A pattern that matches too much or too little only costs memory.
 */
SECTIONS {
  .text.grouped : {
    /* Identical destructors are merged, so their names do not show who calls them. */
    *(.text.*drop_in_place*)

    /* The parts of the groups below that run at the start. */
    *(.text.*bruit_daemon*settings* .text.*bruit_daemon*listen* .text.*bruit_daemon*5spawn*)
    *(.text.*hickory_proto*domain* .text.*http*header*name* .text.*bruit_api*as_str*)
    *(.text.*toml*)

    /* Other commands than `agent`. */
    *(.text.*bruit_agent*client* .text.*bruit_agent*observe* .text.*bruit_agent*decode*)
    *(.text.*bruit_observe* .text.*yaml_rust2* .text.*pcap_parser* .text.*etherparse*)
    *(.text.*clap_complete* .text.*clap_mangen* .text.*indicatif* .text.*help_template*)

    /* Features that are off by default. */
    *(.text.*rustls* .text.*webpki* .text.*bruit_tls* .text.*x509_parser* .text.*asn1_rs*)
    *(.text.*primeorder* .text.*crypto_bigint* .text.*aes*backends*)
    *(.text.*bruit_hyparview* .text.*bruit_plumtree* .text.*bruit_multicast* .text.*bruit_rumor*)
    *(.text.*moka* .text.*hickory_net* .text.*hickory_resolver*)
    *(.text.*hickory_proto* .text.*bruit*runtime*srv*)
    *(.text.*features*ring*forward* .text.*features*ring*tasks*)
    *(.text.*bruit_daemon*features*dns*)
    *(.text.*bruit_daemon*features*consul*)

    /* HTTP requests. */
    *(.text.*axum*handler*Handler*call*)
    *(.text.*hyper* .text.*http_body* .text.*http*header* .text.*axum*middleware*call*)
    *(.text.*bruit_dashboard*packets* .text.*bruit_dashboard*routes*)
    *(.text.*tower*Service*4call* .text.*axum*extract* .text.*into_response* .text.*idna*)
    *(.text.*serde_json*value* .text.*eserialize*)
    *(.text.*serde*)
    *(.text.*bruit_api*)

    /* Work that only a user causes. */
    *(.text.*bruit_events*receive_event* .text.*bruit_events*delivery* .text.*bruit_events*5order*)
    *(.text.*bruit_query* .text.*bruit_unicast* .text.*bruit_ring* .text.*ring_membership*)
    *(.text.*bruit_daemon*features*service*)
    *(.text.*bruit*metrics* .text.*bruit*exposition* .text.*bruit_daemon*reload*)

    /* The paths for large collections, which exist once for each type of element. */
    *(.text.*slice*sort*quicksort*)
    *(.text.*slice*sort*drift* .text.*slice*sort*unstable* .text.*slice*sort*pivot*)
    *(.text.*smallsort*_stable* .text.*smallsort*merge*)
    *(.text.*btree*BalancingContext* .text.*btree*node*split* .text.*btree*append*)

    /* Diagnostics. */
    *(.text.*notation* .text.*gimli*4read* .text.*backtrace_rs* .text.*miniz_oxide*)
    *(.text.*fmt*Debug*)

    /* All other code, by module. */
    *(SORT_BY_NAME(.text.*))
  }
} INSERT BEFORE .text;
