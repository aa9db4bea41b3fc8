"""Test helpers for repositories, change archives and the backup agent, including simulated backup histories."""
