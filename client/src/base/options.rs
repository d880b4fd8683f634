//! Macros that give structs of options a builder method for each field.

/// Adds builder methods to a struct of options: `name: argument = value` sets the field `name` to `value`.
macro_rules! setters {
    ($options:ident { $($(#[$doc:meta])* $name:ident: $argument:ty = $value:expr;)* }) => {
        impl $options {
            $(
                $(#[$doc])*
                #[must_use]
                pub fn $name(mut self, $name: $argument) -> Self {
                    self.$name = $value;
                    self
                }
            )*
        }
    };
}
pub(crate) use setters;

/// Declares a struct of options whose fields all default to off or unset, with a builder method for each field.
macro_rules! options {
    ($(#[$about:meta])* $options:ident { $($(#[$doc:meta])* $name:ident: $type:ty,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Default)]
        #[non_exhaustive]
        pub struct $options {
            $($(#[$doc])* pub $name: $type,)*
        }

        impl $options {
            $(
                #[doc = concat!("Sets the field `", stringify!($name), "`.")]
                #[must_use]
                pub fn $name(mut self, $name: impl Into<$type>) -> Self {
                    self.$name = $name.into();
                    self
                }
            )*
        }
    };
}
pub(crate) use options;
