"""The differential test: generated jobs run natively and in a cluster, and must give the same results."""
