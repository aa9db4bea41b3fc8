"""Implements `repair`, which plans and applies a repository repair or format upgrade."""
