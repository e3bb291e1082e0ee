//! The macros with which `schema.rs` assigns tags. Each one matches its type exhaustively, so a field or variant
//! without a tag does not compile.

/// Whether each tag is larger than the one before it, which makes tags unique and the encoding canonical.
pub(super) const fn ascending(tags: &[u32]) -> bool {
    match tags {
        [first, rest @ ..] if !rest.is_empty() => *first < rest[0] && ascending(rest),
        _ => true,
    }
}

/// Newtypes, encoded as the value that they wrap.
macro_rules! newtypes {
    ($($name:ident($inner:ty)),* $(,)?) => {$(
        impl Value for $name {
            const WIRE_TYPE: WireType = <$inner>::WIRE_TYPE;

            fn write(&self, out: &mut Vec<u8>) {
                self.0.write(out);
            }

            fn read(payload: &[u8]) -> Result<Self, CommandError> {
                Value::read(payload).map(Self)
            }
        }
    )*};
}

/// Enums without data, encoded as a number. Variant 0 is the value of a missing field.
macro_rules! enums {
    ($($name:ident { $($number:literal => $variant:ident),* $(,)? })*) => {$(
        impl Value for $name {
            const WIRE_TYPE: WireType = WireType::Varint;

            fn write(&self, out: &mut Vec<u8>) {
                const { assert!(ascending(&[$($number),*]), "numbers must ascend") };
                let number: u64 = match self {
                    $(Self::$variant => $number,)*
                };
                number.write(out);
            }

            fn read(payload: &[u8]) -> Result<Self, CommandError> {
                match u64::read(payload)? {
                    $($number => Ok(Self::$variant),)*
                    number => Err(CommandError::UnknownVariant { of: stringify!($name), number }),
                }
            }
        }
    )*};
}

/// Structs, encoded as a message.
macro_rules! messages {
    ($($name:ident { $($tag:expr => $field:ident),* $(,)? })*) => {$(
        impl Message for $name {
            fn write_fields(&self, out: &mut Vec<u8>) {
                const { assert!(ascending(&[$($tag),*]), "tags must ascend") };
                let Self { $($field),* } = self;
                $(Field::put($field, $tag, out);)*
            }

            fn from_tagged(bytes: &[u8]) -> Result<Self, CommandError> {
                let fields = Fields::parse(bytes)?;
                Ok(Self { $($field: Field::get(&fields, $tag)?),* })
            }
        }
    )*};
}

/// Enums with data, encoded as a `oneof` with a message for each variant. The value of a tuple variant is its field 1.
macro_rules! oneofs {
    ($($name:ident {
        $($kind:literal => $variant:ident $(($value:ident))? $({ $($tag:expr => $field:ident),* $(,)? })?),* $(,)?
    })*) => {$(
        impl Message for $name {
            fn write_fields(&self, out: &mut Vec<u8>) {
                const { assert!(ascending(&[$($kind),*]), "variant tags must ascend") };
                match self {
                    $(Self::$variant $(($value))? $({ $($field),* })? => {
                        const { assert!(ascending(&[$($($tag),*)?]), "tags must ascend") };
                        write_field($kind, WireType::LengthDelimited, out, |_out| {
                            $(Field::put($value, 1, _out);)?
                            $($(Field::put($field, $tag, _out);)*)?
                        });
                    })*
                }
            }

            fn from_tagged(bytes: &[u8]) -> Result<Self, CommandError> {
                let (kind, fields) = Fields::parse(bytes)?.variant()?;
                match kind {
                    $($kind => {
                        $(let $value = Field::get(&fields, 1)?;)?
                        $($(let $field = Field::get(&fields, $tag)?;)*)?
                        Ok(Self::$variant $(($value))? $({ $($field),* })?)
                    })*
                    _ => Err(CommandError::UnknownVariant { of: stringify!($name), number: kind.into() }),
                }
            }
        }
    )*};
}

pub(super) use {enums, messages, newtypes, oneofs};
