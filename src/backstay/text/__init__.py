"""Text that people write and read: `encoding` decodes their files, and `plural` fits a word to its number. Pure."""
