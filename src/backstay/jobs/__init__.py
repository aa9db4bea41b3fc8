"""Carries out commands, independently of the interface that started them.

A job opens its inputs through `resolve`, and then plans and performs the work with the lower packages. It does not use the
terminal: it sends messages to a `Reporter`, and the caller passes a function for each question. There is one package for each
group of commands.
"""
