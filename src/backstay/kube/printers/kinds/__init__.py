"""Table columns for the built-in kinds, with one module per topic and one tuple of columns per resource. Other kinds
show only the name and creation time.
"""
