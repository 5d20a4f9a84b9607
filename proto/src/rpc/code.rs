//! gRPC status codes.

/// Calls `$define!` with every status code as `Variant = number,`.
///
/// `varve_client::Code` is generated from the same table. It cannot be the same type as [`Code`], because the two
/// `number` methods return different types.
#[doc(hidden)]
#[macro_export]
macro_rules! with_status_codes {
    ($define:ident) => {
        $define! {
            Ok = 0,
            Canceled = 1,
            Unknown = 2,
            InvalidArgument = 3,
            DeadlineExceeded = 4,
            NotFound = 5,
            AlreadyExists = 6,
            PermissionDenied = 7,
            ResourceExhausted = 8,
            FailedPrecondition = 9,
            Aborted = 10,
            OutOfRange = 11,
            Unimplemented = 12,
            Internal = 13,
            Unavailable = 14,
            DataLoss = 15,
            Unauthenticated = 16,
        }
    };
}

macro_rules! define_code {
    ($($variant:ident = $number:literal,)*) => {
        /// A gRPC status code.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[expect(missing_docs, reason = "defined by the gRPC specification")]
        pub enum Code {
            $($variant = $number,)*
        }

        impl Code {
            /// Every code, in numeric order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The decimal value of the `grpc-status` header.
            pub const fn number(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($number),)*
                }
            }

            /// The name used in metric labels and in Go's error messages.
            pub const fn name(self) -> &'static str {
                if matches!(self, Self::Ok) {
                    return "OK";
                }
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }
        }
    };
}

with_status_codes!(define_code);
