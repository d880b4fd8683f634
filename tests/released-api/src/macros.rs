//! Macros that turn a description of an exported item into code that compiles only while the item still fits it.
//!
//! In all of them, `_` stands for a type whose name is not exported.

/// Takes a struct apart and builds it again, so that it can neither lose nor gain a field.
macro_rules! whole {
    ($name:ident { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn($name) -> $name = |$name { $($field),* }| {
            $(let $field: $type = $field;)*
            $name { $($field),* }
        };
    };
}

/// Reads the public fields of a struct that may gain more, because it is `non_exhaustive` or has private fields.
macro_rules! fields {
    ($name:ident { $($field:ident: $type:ty),* $(,)? }) => {
        const _: fn(&$name) = |value| {
            $(let _: &$type = &value.$field;)*
        };
    };
}

/// Matches an enum without a wildcard and builds each variant again, so that it can neither lose nor gain a variant.
macro_rules! all {
    ($name:ident {
        $($variant:ident $({ $($field:ident: $type:ty),* })? $(($($item:ident: $item_type:ty),*))?),* $(,)?
    }) => {
        const _: fn($name) -> $name = |value| match value {
            $($name::$variant $({ $($field),* })? $(($($item),*))? => {
                $($(let $field: $type = $field;)*)?
                $($(let $item: $item_type = $item;)*)?
                $name::$variant $({ $($field),* })? $(($($item),*))?
            })*
        };
    };
}

/// Calls the functions of a type or a module from functions with the given signatures. Futures must be `Send`.
macro_rules! calls {
    ($owner:ident { $($signatures:tt)* }) => {
        #[allow(dead_code, clippy::all, clippy::large_futures, reason = "the signatures are only compiled")]
        const _: () = {
            calls!(@each $owner $($signatures)*);
        };
    };
    (@each $owner:ident) => {};
    (@each $owner:ident async fn $name:ident($($argument:ident: $type:ty),* $(,)?) -> $result:ty; $($rest:tt)*) => {
        fn $name($($argument: $type),*) -> impl Future<Output = $result> + Send {
            $owner::$name($($argument),*)
        }
        calls!(@each $owner $($rest)*);
    };
    (@each $owner:ident
        fn $name:ident $(<$life:lifetime>)? ($($argument:ident: $type:ty),* $(,)?) -> $result:ty; $($rest:tt)*
    ) => {
        fn $name $(<$life>)? ($($argument: $type),*) -> $result {
            $owner::$name($($argument),*)
        }
        calls!(@each $owner $($rest)*);
    };
}

/// Requires that each of the types satisfies the bounds in brackets.
macro_rules! implements {
    ([$($bounds:tt)*] for $($type:ty),*) => {
        const _: () = {
            const fn check<T: $($bounds)*>() {}
            $(check::<$type>();)*
        };
    };
}

/// Builds the listed variants of an enum that may gain more.
macro_rules! variants {
    ($name:ident {
        $($variant:ident $({ $($field:ident: $type:ty),* })? $(($($item:ident: $item_type:ty),*))?),* $(,)?
    }) => {
        $(const _: fn() -> $name = || {
            $($(let $field: $type = $crate::any();)*)?
            $($(let $item: $item_type = $crate::any();)*)?
            $name::$variant $({ $($field),* })? $(($($item),*))?
        };)*
    };
}

/// Checks the options of a procedure. Each is a public field, and has a setter of the same name.
macro_rules! options {
    ($name:ident { $($field:ident: $type:ty),* $(,)? }) => {
        fields!($name { $($field: $type),* });
        calls!($name { $(fn $field(this: $name, value: impl Into<$type>) -> $name;)* });
        implements!([Clone + ::core::fmt::Debug + Default + Send + Sync + Unpin] for $name);
    };
}
