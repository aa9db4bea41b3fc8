"""Table columns for most built-in kinds, with one module per topic and one tuple of columns per resource. The rest show
only the name and creation time.
"""
