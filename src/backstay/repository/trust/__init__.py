"""Read and update the signed trust documents that list a repository's authorised writers and recipients."""
