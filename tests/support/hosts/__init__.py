"""Simulated hosts in temporary root directories, with their process supervisors and remote access."""
