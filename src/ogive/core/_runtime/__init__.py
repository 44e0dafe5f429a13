"""The running process: allocator, optional packages, lazy imports, progress, and the record of unreadable scenes."""
