//! The macro that generates a composition from a table of its parts.

/// Generates a composition from a table of parts.
///
/// The macro defines the enums `Message`, `Timer` and `PartEvent` (the parts' events), a marker
/// type and an accessor method for each part, and a [`Protocol`](crate::Protocol) implementation
/// that forwards each callback to the parts.
///
/// ```text
/// compose! {
///     impl [] Node;
///     event: Event;
///     markers: part;
///     piggyback: [Events];
///     parts in self: Node {
///         /// User events.
///         Events: Events {
///             index: 0,
///             field: [events], rng: [events_rng], peers: [outer], accessor: call_events,
///         }
///         ..
///     }
/// }
/// ```
///
/// The header has these clauses:
///
/// | clause | meaning |
/// |---|---|
/// | `impl [PARAMETERS] TYPE` | the composition |
/// | `generic: [Fast = F]` (optional) | the type parameters of the generated enums. Here one part has the generic type `F`, and begins with `Fast: <Fast = F>` |
/// | `event` | the composition's event type |
/// | `markers` | the module for the marker types, such as `part::Events<Node>` |
/// | `piggyback` | the parts that may add to outgoing packets, in order of priority |
/// | `derive: Wire` (optional) | also implements [`Wire`](crate::Wire) and [`Notation`](crate::Notation) for `Message` |
/// | `parts in PLACE: TYPE` | the struct with the parts' fields and `wiring: Wiring<PartEvent>`, which gets the accessors: `self`, or a field of it |
///
/// A part has these clauses:
///
/// | clause | meaning |
/// |---|---|
/// | `index` | identifies the part's streams and prefixes its storage keys, so it must never change |
/// | `key_prefix` (optional) | another prefix for its storage keys |
/// | `tags` (optional) | the tags of the messages that it decodes |
/// | `presence: optional` (optional) | its field is an `Option`, and a node may run without it |
/// | `field`, `rng` | where the protocol and its random stream are kept |
/// | `peers` | `[outer]` for the composition's own; `[swim]` for a field; `[view or swim]` for an optional field with a fallback; `[replicas within swim]` for the first field, with the round trips and zones of the second; `[by swim.full_membership()]` for a call |
/// | `accessor` | the generated method that runs a closure on the part, without ending the turn |
/// | `handler` (optional) | a method that receives the part's messages in its place |
///
/// Routing events between parts is left to the composition. It must define
/// `fn drain(&mut self, cx)`, which is called at the end of every callback, takes the parts' events
/// from the wiring, and handles them in one exhaustive `match`.
#[doc(hidden)]
#[macro_export]
macro_rules! compose {
    (
        impl [$($bound:tt)*] $outer:ty;
        $(generic: [$($open:ident = $given:ty),*];)?
        event: $event:ty;
        markers: $markers:ident;
        piggyback: [$($first:ident),*];
        $(derive: $wire:ident;)?
        parts in self $(.$holder:ident)?: $parts:ty {$(
            $(#[$doc:meta])*
            $part:ident: $($inner:ident)? $(<$free:ident = $open_of:ident>)? {
                index: $index:literal,
                $(key_prefix: $key_prefix:tt,)?
                $(tags: [$tag:pat],)?
                $(presence: $presence:ident,)?
                field: [$($field:tt)+],
                rng: [$($rng:tt)+],
                peers: [$($peers:tt)+],
                accessor: $accessor:ident,
                $(handler: $handler:ident,)?
            }
        )+}
    ) => {
        /// A message of one of the parts. On the wire, its tag identifies the part.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Message<$($($open),*)?> {
            $($(#[$doc])* $part($(<$inner as $crate::Protocol>::Message)? $($free)?),)+
        }

        /// A timer of one of the parts.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Timer<$($($open),*)?> {
            $($(#[$doc])* $part($(<$inner as $crate::Protocol>::Timer)? $($free)?),)+
        }

        /// An event of one of the parts.
        #[derive(Debug)]
        pub enum PartEvent<$($($open),*)?> {
            $($(#[$doc])* $part($(<$inner as $crate::Protocol>::Event)? $($free)?),)+
        }

        /// The marker types that identify the parts of the composition.
        pub mod $markers {
            $($(#[$doc])* #[derive(Debug)] pub struct $part<W>(std::marker::PhantomData<W>);)+
        }

        $crate::compose! {
            @markers [$($bound)*] $outer, PartEvent<$($(<$given as $crate::Protocol>::Event),*)?>,
            $markers,
            $($part: $($inner)? $($open_of)? = $index $(; $key_prefix)?),+
        }

        $crate::compose!(@wire [$($wire)?] [$($($open)*)?] $($part [$($tag)?])+);

        impl<$($bound)*> $outer {
            fn parts(&mut self) -> &mut $parts {
                &mut (*self)$(.$holder)?
            }
        }

        impl<$($bound)*> $parts {
            $($crate::compose! {
                @accessor [$($presence)?] $accessor, $outer, $($inner)? $($open_of)?,
                $markers::$part<$outer>, [$($field)+], [$($rng)+], [$($peers)+]
            })+
        }

        impl<$($bound)*> $crate::Protocol for $outer {
            type Message = Message<$($(<$given as $crate::Protocol>::Message),*)?>;
            type Timer = Timer<$($(<$given as $crate::Protocol>::Timer),*)?>;
            type Event = $event;

            fn on_start(&mut self, cx: &mut $crate::Context<'_, Self>) {
                $(_ = self.parts().$accessor(cx, |part, cx| part.on_start(cx));)+
                self.drain(cx);
            }

            fn on_message(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                from: $crate::Origin,
                message: Self::Message,
            ) {
                match message {
                    $(Message::$part(message) => {
                        let parts = self.parts();
                        parts.wiring.claim(from.path, $index);
                        $crate::compose!(
                            @dispatch [$($handler)?] [$($presence)?]
                            parts, cx, from, message, $accessor
                        );
                    })+
                }
                self.drain(cx);
            }

            fn on_timer(&mut self, cx: &mut $crate::Context<'_, Self>, timer: Self::Timer) {
                match timer {
                    $(Timer::$part(timer) => {
                        _ = self.parts().$accessor(cx, |part, cx| part.on_timer(cx, timer));
                    })+
                }
                self.drain(cx);
            }

            fn on_peer(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                peer: $crate::PeerId,
                change: $crate::Change,
            ) {
                $(_ = self.parts().$accessor(cx, |part, cx| part.on_peer(cx, peer, change));)+
                self.drain(cx);
            }

            fn on_stream(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                stream: $crate::StreamId,
                event: $crate::StreamEvent,
            ) {
                match self.parts().wiring.stream(stream, event) {
                    $(Some($index) => {
                        _ = self.parts().$accessor(cx, |it, cx| it.on_stream(cx, stream, event));
                    })+
                    _ => {}
                }
                self.drain(cx);
            }

            fn on_stored(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                receipt: $crate::Receipt,
                outcome: Result<(), $crate::PersistError>,
            ) {
                match self.parts().wiring.receipt(receipt) {
                    $(Some($index) => {
                        _ = self.parts().$accessor(cx, |it, cx| it.on_stored(cx, receipt, outcome));
                    })+
                    _ => {}
                }
                self.drain(cx);
            }

            fn on_pause(&mut self, cx: &mut $crate::Context<'_, Self>, lost: $crate::Duration) {
                $(_ = self.parts().$accessor(cx, |part, cx| part.on_pause(cx, lost));)+
                self.drain(cx);
            }

            fn on_stray_packet(&mut self, cx: &mut $crate::Context<'_, Self>) {
                $(_ = self.parts().$accessor(cx, |part, cx| part.on_stray_packet(cx));)+
                self.drain(cx);
            }

            fn on_foreign_input(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                from: $crate::Origin,
            ) {
                $(_ = self.parts().$accessor(cx, |part, cx| part.on_foreign_input(cx, from));)+
                self.drain(cx);
            }

            fn fill(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                to: $crate::Outlet,
                room: &mut $crate::Room<'_, Self::Message>,
            ) {
                let owner = match to {
                    $crate::Outlet::Packet(_) => None,
                    $crate::Outlet::Stream(stream) => Some(self.parts().wiring.owner(stream)),
                };
                for index in [$(<$markers::$first<Self> as $crate::Part>::INDEX),*] {
                    if owner.is_some_and(|owner| owner != Some(index)) {
                        continue;
                    }
                    match index {
                        $($index => room.with_part::<$markers::$part<Self>, _>(|room| {
                            _ = self.parts().$accessor(cx, |part, cx| part.fill(cx, to, room));
                        }),)+
                        _ => {}
                    }
                }
                self.drain(cx);
            }
        }

        impl<$($bound)*> $crate::Composition for $outer {
            const PARTS: u8 = {
                let mut parts = 0;
                $(if $index >= parts { parts = $index + 1; })+
                parts
            };
            fn reached(&mut self) -> u32 {
                // An absent optional part counts as reached.
                let parts = self.parts();
                let mut present = 0;
                $(present |= u32::from(
                    $crate::compose!(@is_present [$($presence)?] parts, [$($field)+])
                ) << $index;)+
                parts.wiring.take_reached() | !present
            }
            fn drained(&self) -> bool {
                self$(.$holder)?.wiring.is_drained()
            }
        }
    };

    (
        @markers $bound:tt $outer:ty, $queued:ty, $markers:ident,
        $($part:ident: $inner:ty = $index:literal $(; $key_prefix:tt)?),+
    ) => {
        $($crate::part!(
            $bound, $markers::$part<$outer>, $outer, $inner, $part, $index, $queued $(, $key_prefix)?
        );)+
    };

    (@wire [] $open:tt $($row:tt)+) => {};
    (@wire [Wire] [$($open:ident)*] $($part:ident [$($tag:pat)?])+) => {
        impl<$($open: $crate::Wire),*> $crate::Wire for Message<$($open),*> {
            fn encode(&self, out: &mut Vec<u8>) {
                match self { $(Message::$part(message) => message.encode(out),)+ }
            }
            fn decode(input: &mut $crate::Reader<'_>) -> Result<Self, $crate::Malformed> {
                let Some(tag) = input.peek() else { return Err($crate::Malformed("truncated")) };
                let start = *input;
                $($(if matches!(tag, $tag) {
                    match $crate::Wire::decode(input) {
                        // Parts may share tags, so try the next part.
                        Err($crate::Malformed::UNKNOWN) => *input = start,
                        decoded => return decoded.map(Message::$part),
                    }
                })?)+
                Err($crate::Malformed::UNKNOWN)
            }
            fn for_group(&self) -> bool {
                match self { $(Message::$part(message) => message.for_group(),)+ }
            }
            fn crosses_boundary(&self) -> bool {
                match self { $(Message::$part(message) => message.crosses_boundary(),)+ }
            }
            fn size(&self) -> usize {
                match self { $(Message::$part(message) => message.size(),)+ }
            }
        }

        impl<$($open: $crate::Notation),*> $crate::Notation for Message<$($open),*> {
            fn kind(&self) -> &'static str {
                match self { $(Message::$part(message) => message.kind(),)+ }
            }
            fn note(&self, name: &dyn Fn($crate::PeerId) -> String) -> String {
                match self { $(Message::$part(message) => message.note(name),)+ }
            }
        }
    };

    (@dispatch [] [] $me:tt, $cx:ident, $from:ident, $message:ident, $accessor:ident) => {
        $me.$accessor($cx, |part, cx| part.on_message(cx, $from, $message))
    };
    (@dispatch [] [optional] $me:tt, $cx:ident, $from:ident, $message:ident, $accessor:ident) => {
        if $me.$accessor($cx, |part, cx| part.on_message(cx, $from, $message)).is_none() {
            $cx.reject($from, "message for a protocol that this node does not run");
            if let Some(stream) = $from.path.stream() {
                $cx.close(stream);
            }
        }
    };
    (
        @dispatch [$handler:ident] $presence:tt
        $me:tt, $cx:ident, $from:ident, $message:ident, $accessor:ident
    ) => {
        $me.$handler($cx, $from, $message)
    };

    (@is_present [optional] $me:tt, [$($field:tt)+]) => { $me.$($field)+.is_some() };
    (@is_present $presence:tt $me:tt, $field:tt) => { true };

    (@peers $me:tt, $cx:ident, [outer]) => { $cx.peers };
    (@peers $me:tt, $cx:ident, [by $($call:tt)+]) => { $me.$($call)+ };
    (@peers $me:tt, $cx:ident, [$($first:ident).+ or $($other:ident).+]) => {
        match $me.$($first).+.as_deref() {
            Some(first) => first as &dyn $crate::Peers,
            None => &$me.$($other).+,
        }
    };
    (@peers $me:tt, $cx:ident, [$($peers:ident).+ within $($all:ident).+]) => {
        &$crate::Subset { peers: &$me.$($peers).+, of: &$me.$($all).+ }
    };
    (@peers $me:tt, $cx:ident, [$($field:tt)+]) => { &$me.$($field)+ };

    (
        @accessor [optional] $accessor:ident, $outer:ty, $inner:ty, $marker:ty,
        [$($field:tt)+], [$($rng:tt)+], $peers:tt
    ) => {
        pub(crate) fn $accessor<T>(
            &mut self,
            cx: &mut $crate::Context<'_, $outer>,
            f: impl FnOnce(&mut $inner, &mut $crate::Context<'_, $inner>) -> T,
        ) -> Option<T> {
            let part = self.$($field)+.as_mut()?;
            let peers = $crate::compose!(@peers self, cx, $peers);
            Some(cx.with_part::<$marker, _>(&mut self.wiring, &mut self.$($rng)+, peers, |cx| {
                f(part, cx)
            }))
        }
    };
    (
        @accessor $presence:tt $accessor:ident, $outer:ty, $inner:ty, $marker:ty,
        [$($field:tt)+], [$($rng:tt)+], $peers:tt
    ) => {
        pub(crate) fn $accessor<T>(
            &mut self,
            cx: &mut $crate::Context<'_, $outer>,
            f: impl FnOnce(&mut $inner, &mut $crate::Context<'_, $inner>) -> T,
        ) -> T {
            let peers = $crate::compose!(@peers self, cx, $peers);
            cx.with_part::<$marker, _>(&mut self.wiring, &mut self.$($rng)+, peers, |cx| {
                f(&mut self.$($field)+, cx)
            })
        }
    };
}
