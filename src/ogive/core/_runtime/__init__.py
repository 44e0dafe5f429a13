"""The running process: allocator, optional packages, progress, and the record of unreadable scenes."""
