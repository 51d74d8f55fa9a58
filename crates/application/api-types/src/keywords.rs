/// Declares an enum of JSON strings that also accepts the values of newer agents. It defaults to an
/// empty `Other`.
macro_rules! keywords {
    ($(#[$attribute:meta])* pub enum $name:ident { $($variant:ident = $text:literal,)+ }) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = concat!("`", $text, "`.")] $variant,)+
            /// A value that this version does not know. It is empty if the field was missing.
            Other(String),
        }

        impl $name {
            /// Returns the value as it appears in JSON.
            pub fn as_str(&self) -> &str {
                match self {
                    $($name::$variant => $text,)+
                    $name::Other(text) => text,
                }
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> $name {
                match text {
                    $($text => $name::$variant,)+
                    _ => $name::Other(text.into()),
                }
            }
        }

        impl Default for $name {
            fn default() -> $name {
                $name::Other(String::new())
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(
                deserializer: D,
            ) -> Result<$name, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer)
                    .map(|text| text.as_str().into())
            }
        }

        #[cfg(test)]
        $crate::openapi::schema!($name, |_| { "enum": [$($text),+] });
    };
}

#[cfg(test)]
mod tests {
    use crate::membership::{Member, MemberStatus};

    #[test]
    fn response_tolerates_unknown_values_and_missing_or_unknown_fields() {
        let member: Member =
            serde_json::from_str(r#"{"name": "a", "status": "dormant", "rack": 7}"#).unwrap();
        assert_eq!(
            member,
            Member {
                name: "a".into(),
                status: MemberStatus::Other("dormant".into()),
                ..Member::default()
            }
        );
        assert_eq!(serde_json::to_value(&member).unwrap()["status"], "dormant");
    }
}
