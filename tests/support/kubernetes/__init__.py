"""Whole clusters and API servers, with objects, controllers and clients."""
