//! The macro that generates a composition from a table of its parts.

/// Generates a composition from a table of parts.
///
/// The macro defines the enums `Message`, `Timer` and `Said` (the parts' events), a marker type and
/// an accessor method for each part, and a [`Protocol`](crate::Protocol) implementation that
/// forwards each callback to the parts.
///
/// ```text
/// compose! {
///     impl [] Node, tells Event, says [], seats at, fills [Events, Beat];
///     //    protocol   accessor    field       RNG         peers       tags        index
///     /// User events.
///     Events: Events = in_events,  [events],   [rngs.0],   [outer],    [32..=47],  0;
///     ..
/// }
/// ```
///
/// The header has these clauses:
///
/// * `impl [PARAMETERS] TYPE`: the composition, a struct with a field `wiring: Wiring<Said>`.
/// * `tells TYPE`: the composition's event type.
/// * `says [Own = Q]`: the type parameters of the generated enums. Here one part has the generic
///   type `Q`, and its row begins with `Own: <Own = Q>`. A following `and NAME(TYPE)` adds a
///   variant to `Said` for the events of a nested composition.
/// * `seats MODULE`: the module for the marker types, such as `at::Events<Node>`.
/// * `fills [PARTS]`: the parts that may piggyback on packets, in order of priority.
/// * `on the wire` (optional): also implements [`Wire`](crate::Wire) and
///   [`Notation`](crate::Notation) for `Message`, using the tag range in each row.
///
/// The peers column is one of:
///
/// * `[outer]`: the composition's own peers.
/// * `[swim]`: a field.
/// * `[view or swim]`: an optional field, with a fallback.
/// * `[replicas within swim]`: the first field, with the round trips and zones of the second.
/// * `[by swim.full_membership()]`: a method call that returns the peers.
///
/// The index may be followed by:
///
/// * `under [0, 1]`: the part's storage key prefix, if it is not the index.
/// * `optional`: the field is an `Option`, and a node may run without the part.
/// * `optional by METHOD`: as `optional`, but the part's messages are passed to that method of the
///   composition.
/// * `required by METHOD`: the same, for a part that is always present.
///
/// Routing events between parts is left to the composition. It must define
/// `fn drain(&mut self, cx)`, which is called at the end of every callback, takes the parts' events
/// from the wiring, and handles them in one exhaustive `match`.
#[macro_export]
macro_rules! compose {
    (
        impl [$($bound:tt)*] $whole:ty, tells $event:ty,
        says [$($open:ident = $given:ty),*] $(and $extra:ident($what:ty))?, seats $seats:ident,
        fills [$($first:ident),*] $(, on the $wire:ident)?;
        $(
            $(#[$doc:meta])*
            $part:ident: $($of:ident)? $(<$free:ident = $open_of:ident>)? = $accessor:ident,
            [$($field:tt)+], [$($rng:tt)+], [$($peers:tt)+], [$($tag:pat)?],
            $index:literal $(under [$($key:literal),+])? $(, $how:ident $(by $hook:ident)?)?;
        )+
    ) => {
        /// A message of one of the parts. On the wire, its tag identifies the part.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Message<$($open),*> {
            $($(#[$doc])* $part($(<$of as $crate::Protocol>::Message)? $($free)?),)+
        }

        /// A timer of one of the parts.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Timer<$($open),*> {
            $($(#[$doc])* $part($(<$of as $crate::Protocol>::Timer)? $($free)?),)+
        }

        /// An event of one of the parts.
        #[derive(Debug)]
        pub enum Said<$($open),*> {
            $($(#[$doc])* $part($(<$of as $crate::Protocol>::Event)? $($free)?),)+
            $(
                /// An event of a nested composition, which has already routed it among its own
                /// parts.
                $extra($what),
            )?
        }

        /// The marker types that identify the parts of the composition.
        pub mod $seats {
            $($(#[$doc])* #[derive(Debug)] pub struct $part<W>(std::marker::PhantomData<W>);)+
        }

        $crate::compose! {
            @seats [$($bound)*] $whole, Said<$(<$given as $crate::Protocol>::Event),*>, $seats,
            $($part: $($of)? $($open_of)? = $index),+
        }

        $crate::compose!(@wire [$($wire)?] [$($open)*] $($part [$($tag)?])+);

        impl<$($bound)*> $whole {
            /// The storage key prefixes of the parts that do not use their index as the prefix.
            const KEYS: &'static [(u8, &'static [u8])] = &[$($(($index, &[$($key),+]),)?)+];

            $($crate::compose! {
                @accessor [$($how)?] $accessor, $($of)? $($open_of)?, $seats::$part<Self>,
                [$($field)+], [$($rng)+], [$($peers)+]
            })+
        }

        impl<$($bound)*> $crate::Protocol for $whole {
            type Message = Message<$(<$given as $crate::Protocol>::Message),*>;
            type Timer = Timer<$(<$given as $crate::Protocol>::Timer),*>;
            type Event = $event;

            fn on_start(&mut self, cx: &mut $crate::Context<'_, Self>) {
                $(_ = self.$accessor(cx, |part, cx| part.on_start(cx));)+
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
                        self.wiring.claim(from.path, $index);
                        $crate::compose!(
                            @dispatch [$($how $(by $hook)?)?] self, cx, from, message, $accessor
                        );
                    })+
                }
                self.drain(cx);
            }

            fn on_timer(&mut self, cx: &mut $crate::Context<'_, Self>, timer: Self::Timer) {
                match timer {
                    $(Timer::$part(timer) => {
                        _ = self.$accessor(cx, |part, cx| part.on_timer(cx, timer));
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
                $(_ = self.$accessor(cx, |part, cx| part.on_peer(cx, peer, change));)+
                self.drain(cx);
            }

            fn on_stream(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                stream: $crate::StreamId,
                event: $crate::StreamEvent,
            ) {
                match self.wiring.stream(stream, event) {
                    $(Some($index) => {
                        _ = self.$accessor(cx, |part, cx| part.on_stream(cx, stream, event));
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
                match self.wiring.receipt(receipt) {
                    $(Some($index) => {
                        _ = self.$accessor(cx, |part, cx| part.on_stored(cx, receipt, outcome));
                    })+
                    _ => {}
                }
                self.drain(cx);
            }

            fn on_pause(&mut self, cx: &mut $crate::Context<'_, Self>, lost: $crate::Duration) {
                $(_ = self.$accessor(cx, |part, cx| part.on_pause(cx, lost));)+
                self.drain(cx);
            }

            fn on_stray_packet(&mut self, cx: &mut $crate::Context<'_, Self>) {
                $(_ = self.$accessor(cx, |part, cx| part.on_stray_packet(cx));)+
                self.drain(cx);
            }

            fn on_foreign_input(
                &mut self,
                cx: &mut $crate::Context<'_, Self>,
                from: $crate::Origin,
            ) {
                $(_ = self.$accessor(cx, |part, cx| part.on_foreign_input(cx, from));)+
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
                    $crate::Outlet::Stream(stream) => Some(self.wiring.owner(stream)),
                };
                for index in [$(<$seats::$first<Self> as $crate::Part>::LANE),*] {
                    if owner.is_some_and(|owner| owner != Some(index)) {
                        continue;
                    }
                    match index {
                        $($index => room.with_part::<$seats::$part<Self>, _>(|room| {
                            _ = self.$accessor(cx, |part, cx| part.fill(cx, to, room));
                        }),)+
                        _ => {}
                    }
                }
                self.drain(cx);
            }
        }

        impl<$($bound)*> $crate::Composition for $whole {
            const PARTS: u8 = {
                let mut parts = 0;
                $(if $index >= parts { parts = $index + 1; })+
                parts
            };
            fn reached(&mut self) -> u32 {
                // An absent optional part counts as reached.
                let mut present = 0;
                $(present |= u32::from(
                    $crate::compose!(@there [$($how)?] self, [$($field)+])
                ) << $index;)+
                self.wiring.take_reached() | !present
            }
            fn drained(&self) -> bool {
                self.wiring.is_drained()
            }
        }
    };

    (
        @seats $bound:tt $whole:ty, $said:ty, $seats:ident,
        $($part:ident: $of:ty = $index:literal),+
    ) => {
        $($crate::part!($bound, $seats::$part<$whole>, $whole, $of, $part, $index, $said);)+
    };

    (@wire [] $open:tt $($row:tt)+) => {};
    (@wire [wire] [$($open:ident)*] $($part:ident [$tag:pat])+) => {
        impl<$($open: $crate::Wire),*> $crate::Wire for Message<$($open),*> {
            fn encode(&self, out: &mut Vec<u8>) {
                match self { $(Message::$part(message) => message.encode(out),)+ }
            }
            fn decode(input: &mut $crate::Reader<'_>) -> Result<Self, $crate::Malformed> {
                let Some(tag) = input.peek() else { return Err($crate::Malformed("truncated")) };
                let start = *input;
                $(if matches!(tag, $tag) {
                    match $crate::Wire::decode(input) {
                        // Parts may share tags, so try the next part.
                        Err($crate::Malformed::UNKNOWN) => *input = start,
                        decoded => return decoded.map(Message::$part),
                    }
                })+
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

    (@dispatch [] $me:tt, $cx:ident, $from:ident, $message:ident, $accessor:ident) => {
        $me.$accessor($cx, |part, cx| part.on_message(cx, $from, $message))
    };
    (@dispatch [optional] $me:tt, $cx:ident, $from:ident, $message:ident, $accessor:ident) => {
        if $me.$accessor($cx, |part, cx| part.on_message(cx, $from, $message)).is_none() {
            $cx.reject($from, "message for a protocol that this node does not run");
            if let Some(stream) = $from.path.stream() {
                $cx.close(stream);
            }
        }
    };
    (
        @dispatch [$how:ident by $hook:ident]
        $me:tt, $cx:ident, $from:ident, $message:ident, $accessor:ident
    ) => {
        $me.$hook($cx, $from, $message)
    };

    (@there [optional] $me:tt, [$($field:tt)+]) => { $me.$($field)+.is_some() };
    (@there $how:tt $me:tt, $field:tt) => { true };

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
        @accessor [optional] $accessor:ident, $of:ty, $seat:ty,
        [$($field:tt)+], [$($rng:tt)+], $peers:tt
    ) => {
        fn $accessor<T>(
            &mut self,
            cx: &mut $crate::Context<'_, Self>,
            f: impl FnOnce(&mut $of, &mut $crate::Context<'_, $of>) -> T,
        ) -> Option<T> {
            let part = self.$($field)+.as_mut()?;
            let peers = $crate::compose!(@peers self, cx, $peers);
            Some(cx.with_part::<$seat, _>(&mut self.wiring, &mut self.$($rng)+, peers, |cx| {
                f(part, cx)
            }))
        }
    };
    (
        @accessor $how:tt $accessor:ident, $of:ty, $seat:ty,
        [$($field:tt)+], [$($rng:tt)+], $peers:tt
    ) => {
        fn $accessor<T>(
            &mut self,
            cx: &mut $crate::Context<'_, Self>,
            f: impl FnOnce(&mut $of, &mut $crate::Context<'_, $of>) -> T,
        ) -> T {
            let peers = $crate::compose!(@peers self, cx, $peers);
            cx.with_part::<$seat, _>(&mut self.wiring, &mut self.$($rng)+, peers, |cx| {
                f(&mut self.$($field)+, cx)
            })
        }
    };
}
