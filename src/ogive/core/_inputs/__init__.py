"""Input from users and from other people's documents: arguments, text files, URLs and points."""
