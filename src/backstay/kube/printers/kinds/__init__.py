"""The columns of each kind: one module per family, one tuple of columns per resource. Other kinds show name and time."""
