"""Input from users and from third-party documents: arguments, text files, URLs and points."""
