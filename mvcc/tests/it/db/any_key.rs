//! Reads arbitrary bytes through typed keyspaces. The fuzz target `typed_keys` shares this file.

use std::fmt::Debug;

use varve_mvcc::{AsKey, Db, Error, Keyspace, TypedKey, ValueCodec};

/// `data` is two keys, the first after its length, and also a tuple value. Returns how often one of them was valid for a type.
pub(crate) fn try_keys(db: &Db, data: &[u8]) -> usize {
    type Tuple = (String, (u8, bool), Vec<u8>);
    if let Ok(value) = Tuple::decode(data) {
        assert_eq!(Tuple::encode(&value).unwrap(), data);
    }
    let (len, keys) = data.split_first().unwrap_or((&0, &[]));
    let keys = keys.split_at(keys.len().min(usize::from(*len))).into();
    let space = db.keyspace("any");
    try_type::<i16>(&space, keys, 0)
        + try_type::<(bool, [u8; 2])>(&space, keys, Default::default())
        + try_type::<String>(&space, keys, String::new())
        + try_type::<(Vec<u8>, i8)>(&space, keys, Default::default())
        + try_type::<(u8, (String, Vec<u8>), u32)>(&space, keys, Default::default())
}

/// Each key has one encoding, and encodings sort as their keys do.
fn try_type<K>(space: &Keyspace, keys: [&[u8]; 2], least: K) -> usize
where
    K: TypedKey + AsKey<K> + Ord + Debug,
{
    let typed = space.typed::<K, ()>();
    let sample = typed.encode_key(least);
    let header_len = sample.windows(3).position(|end| end == b"()\0").unwrap() + 3;
    let [a, b] = keys.map(|key| {
        // Without a header, the bytes are parsed as one, for the error message.
        if let Ok(decoded) = typed.decode_key(key) {
            assert_eq!(typed.encode_key(decoded), key);
        }
        let stored = [&sample[..header_len], key].concat();
        match typed.decode_key(&stored) {
            Ok(decoded) => {
                assert_eq!(typed.encode_key(&decoded), stored);
                Some(decoded)
            }
            Err(Error::Decode { .. }) => None,
            Err(other) => panic!("{other}"),
        }
    });
    if let (Some(a), Some(b)) = (&a, &b) {
        assert_eq!(a.cmp(b), keys[0].cmp(keys[1]), "{a:?} {b:?}");
    }
    usize::from(a.is_some()) + usize::from(b.is_some())
}
