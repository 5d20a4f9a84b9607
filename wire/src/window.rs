//! Flow control (RFC 9113, section 5.2): what one side may still send.

/// The largest window there may be.
pub(crate) const MAX_BYTES: u32 = (1 << 31) - 1;
/// The window of every stream and connection before anybody says otherwise.
pub(crate) const FIRST_BYTES: u32 = 65_535;

/// What the client may still send to us. It gets back what was released, half a window at a time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReceiveWindow {
    size: u32,
    open: u32,
    released: u32,
}

impl ReceiveWindow {
    pub(crate) const fn new(size: u32) -> Self {
        Self {
            size,
            open: size,
            released: 0,
        }
    }

    /// Takes bytes that arrived; false if they are more than the client may send.
    #[must_use]
    pub(crate) fn take(&mut self, bytes: u32) -> bool {
        let left = self.open.checked_sub(bytes);
        self.open = left.unwrap_or_default();
        left.is_some()
    }

    /// Bytes that arrived and are not released yet.
    pub(crate) const fn unreleased(self) -> u32 {
        self.size.saturating_sub(self.open + self.released)
    }

    /// Releases bytes that arrived before. Returns the increment to tell the client, once it is worth a frame.
    pub(crate) fn release(&mut self, bytes: u32) -> Option<u32> {
        self.released += bytes;
        if self.released == 0 || self.released < self.size / 2 {
            return None;
        }
        let increment = std::mem::take(&mut self.released);
        self.open += increment;
        Some(increment)
    }
}

/// What we may still send to the client. Settings can make it negative.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SendWindow(i64);

impl SendWindow {
    pub(crate) fn new(size: u32) -> Self {
        Self(i64::from(size))
    }

    /// Bytes that may be sent now.
    pub(crate) fn open(self) -> usize {
        usize::try_from(self.0).unwrap_or_default()
    }

    pub(crate) fn take(&mut self, bytes: usize) {
        // Nobody takes more than is open, which is less than 2^31.
        self.0 -= i64::try_from(bytes).unwrap_or_default();
    }

    /// Changes the window; false if it becomes too large.
    #[must_use]
    pub(crate) fn change(&mut self, by: i64) -> bool {
        self.0 += by;
        self.0 <= i64::from(MAX_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_released_comes_back_by_halves() {
        let mut window = ReceiveWindow::new(100);
        assert!(window.take(60) && !window.take(41));
        let mut window = ReceiveWindow::new(100);
        assert!(window.take(100));
        assert_eq!(window.release(49), None);
        assert_eq!(window.release(1), Some(50));
        assert!(window.take(50) && !window.take(1));
        // A window of nothing never says that nothing was released.
        assert_eq!(ReceiveWindow::new(0).release(0), None);
    }

    #[test]
    fn a_window_may_be_negative_but_not_too_large() {
        let mut window = SendWindow::new(FIRST_BYTES);
        window.take(65_000);
        assert!(window.change(-60_000) && window.open() == 0);
        assert!(window.change(60_000) && window.open() == 535);
        assert!(!window.change(i64::from(MAX_BYTES)));
    }
}
