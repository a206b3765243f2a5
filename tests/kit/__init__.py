"""Hosts, daemons, waiting and mock origins for all Python tests and labs. docs/testing.md lists the modules."""
