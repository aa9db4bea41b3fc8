"""Pass calls from the sockets to the handler, and responses back to the clients.

`contract` defines the types, `methods` lists all methods, and `inbox` keeps calls and responses in order.
"""
