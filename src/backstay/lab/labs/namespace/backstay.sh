# Recreate the objects that are missing from the running cluster through the API server.
backstay kube restore backup/monday.db -n production --yes
