"""Repositories, archives and the agent, with their histories."""
