//! The macro that declares settings.

/// Declares a table of settings, or the configuration of a server. See [`mod@crate::settings`].
///
/// Each field is written `name: Type = default => method(…).method(…),`. The methods are those of
/// [`Rule`](crate::settings::Rule), and may be left out. A field without a default is required.
///
/// * `pub struct Timing in "timing" { … }` declares a table. All its fields need a default.
/// * `pub struct Config for a server { … }` declares a configuration, which also gets the settings that all servers have. It may be
///   followed by `tables { name: Type, … }`, and by `other { name: Type, … }` for fields that are not read from TOML.
#[doc(hidden)]
#[macro_export]
macro_rules! settings {
    ($(#[doc = $about:literal])+ pub struct $name:ident in $table:literal {$(
        $(#[doc = $meaning:literal])+
        $field:ident: $type:ty = $default:expr $(=> $($method:ident($($argument:expr),*)).+)?,
    )+}) => {
        $crate::settings! {
            @define $(#[doc = $about])+ $name, concat!($table, "."),
            {$($(#[doc = $meaning])+ $field: $type = $default $(=> $($method($($argument),*)).+)?,)+}
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $default),+ }
            }
        }
    };

    ($(#[doc = $about:literal])+ pub struct $name:ident for a server { $($fields:tt)+ } $($rest:tt)*) => {
        $crate::settings! {
            @define $(#[doc = $about])+ $name, "",
            {
                $($fields)+
                /// The file with the server's key. For a master, that is the cluster's root key.
                key_file: Option<::std::path::PathBuf> = None,
                /// Run without a key. This is only allowed on loopback addresses.
                insecure: bool = false,
                /// Report this server's disks as encrypted without checking them. Set this where the server cannot see the
                /// encryption, as with self-encrypting drives, cloud volumes, ZFS and Btrfs.
                assume_encrypted: bool = false,
                /// The `host:port` for the status page, probes and metrics. Set it to `""` to turn them off.
                http: Option<String> = None => otherwise("loopback, on the port for clients plus 50"),
                /// A file with the token that HTTP clients must send. It is required unless `http` is a loopback address.
                http_token_file: Option<::std::path::PathBuf> = None,
                /// A PEM file with the certificate chain for HTTPS. It is reloaded when it changes.
                http_certificate: Option<::std::path::PathBuf> = None,
                /// A PEM file with the private key for `http_certificate`.
                http_private_key: Option<::std::path::PathBuf> = None,
                /// Serve the status page and metrics to other machines without HTTPS, which exposes the token to the network.
                allow_http: bool = false,
                /// The maximum number of connections from clients. Operators and other servers have limits of their own. The
                /// server accepts fewer if its limit on open files is too low.
                client_connections: Option<::std::num::NonZeroU32> = None
                    => otherwise("8,192, or one for each MiB of memory if that is more"),
            }
            $($rest)*
        }
    };

    (
        @define $(#[doc = $about:literal])+ $name:ident, $prefix:expr,
        {$(
            $(#[doc = $meaning:literal])+
            $field:ident: $type:ty $(= $default:expr)? $(=> $($method:ident($($argument:expr),*)).+)?,
        )+}
        $(tables { $($table:ident: $table_type:ty,)+ })?
        $(other { $($(#[doc = $other_about:literal])+ $other:ident: $other_type:ty,)+ })?
    ) => {
        $(#[doc = $about])+
        #[derive(Debug, Clone, PartialEq, Eq, ::serde::Serialize)]
        pub struct $name {
            $($(#[doc = $meaning])+ pub $field: $type,)+
            $($(#[doc = concat!("The table `", stringify!($table), "`.")] pub $table: $table_type,)+)?
            $($($(#[doc = $other_about])+ #[serde(skip)] pub $other: $other_type,)+)?
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                #[derive(::serde::Deserialize)]
                #[serde(deny_unknown_fields, expecting = "a table of settings")]
                struct Given {
                    $($field: Option<$type>,)+
                    $($($table: Option<$table_type>,)+)?
                }
                let given = <Given as ::serde::Deserialize>::deserialize(deserializer)?;
                Ok(Self {
                    $($field: given.$field
                        .or($crate::settings!(@default $($default)?))
                        .ok_or_else(|| <D::Error as ::serde::de::Error>::missing_field(stringify!($field)))?,)+
                    $($($table: given.$table.unwrap_or_default(),)+)?
                    $($($other: Default::default(),)+)?
                })
            }
        }

        const _: () = {
            /// The rule of each field.
            struct Rules;

            impl Rules {$(
                fn $field() -> $crate::settings::Rule<$type> {
                    let default = $crate::settings!(@default $($default)?);
                    $crate::settings::Rule::new(concat!($prefix, stringify!($field)), concat!($($meaning),+), default)
                        $($(.$method($($argument),*))+)?
                }
            )+}

            impl $name {
                /// Describes all settings, in the order of their declarations.
                #[must_use]
                pub fn settings() -> Vec<$crate::settings::Setting> {
                    [vec![$(Rules::$field().into_setting()),+] $($(, <$table_type>::settings())+)?].concat()
                }

                /// Checks each setting against its declared range.
                ///
                /// # Errors
                /// The first setting that is out of range.
                pub fn check_each_range(&self) -> Result<(), $crate::settings::OutOfRange> {
                    $(Rules::$field().check(&self.$field)?;)+
                    $($(self.$table.check_each_range()?;)+)?
                    Ok(())
                }
            }
        };
    };

    (@default $default:expr) => { Some($default) };
    (@default) => { None };
}
