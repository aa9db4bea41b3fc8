"""Serves local web pages, which never change any data. They show old states, changes and sizes, and whether backups are good.

    server      listens on 127.0.0.1, and answers each request        access_control  decides who may read
    site        the clusters and their backups                        source_cache    opened backups, three at most
    pages/      one module for each page                              files/          templates, style and script

A page computes plain values, and a template in `files/` writes them; the template escapes every text. All data comes from
`resolve` and `kube`, as for the commands.
"""
