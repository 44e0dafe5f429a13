"""The robust fit of one pixel and its errors, compiled."""
