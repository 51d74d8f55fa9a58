use std::ops::{Deref, DerefMut};

/// The initial value of a type that is stored in a [`Lazy`].
pub trait Idle: Sized + 'static {
    /// The initial value, which is boxed on the first write.
    const FRESH: Self;
    /// A shared reference to the initial value, which serves reads before the first write.
    const IDLE: &'static Self;
}

/// State that is allocated on the first write. Until then it takes eight bytes, and reads return
/// [`Idle::IDLE`].
///
/// This keeps idle nodes small, which matters in a simulation of 100,000 nodes.
#[derive(Clone, Debug)]
pub struct Lazy<T>(Option<Box<T>>);

impl<T> Default for Lazy<T> {
    fn default() -> Self {
        Lazy(None)
    }
}

impl<T> Lazy<T> {
    /// Returns the value for modification if it is already allocated. Never allocates.
    pub fn get_mut(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }
}

impl<T: Idle> Deref for Lazy<T> {
    type Target = T;
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::IDLE)
    }
}

impl<T: Idle> DerefMut for Lazy<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_with(|| Box::new(T::FRESH))
    }
}

/// Implements [`Idle`] from a single struct literal: `idle!(Join { seeds: Vec::new(), at: 0 })`.
#[macro_export]
macro_rules! idle {
    ($name:ty { $($field:ident: $value:expr),* $(,)? }) => {
        impl $crate::Idle for $name {
            const FRESH: Self = Self { $($field: $value),* };
            const IDLE: &'static Self = &Self { $($field: $value),* };
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Cold {
        list: Vec<u32>,
        on: bool,
    }
    idle!(Cold { list: Vec::new(), on: false });

    #[test]
    fn allocates_on_the_first_write() {
        let mut cold = Lazy::<Cold>::default();
        assert_eq!(size_of_val(&cold), 8);
        assert!(cold.list.is_empty() && !cold.on && cold.get_mut().is_none() && cold.0.is_none());
        cold.list.push(1);
        assert!(cold.get_mut().is_some() && *cold.list == [1]);
    }
}
