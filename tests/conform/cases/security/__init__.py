"""TLS, logins, ACLs and the audit log."""
