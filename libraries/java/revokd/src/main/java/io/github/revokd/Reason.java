package io.github.revokd;

/** Why tokens are revoked, for the audit. */
public enum Reason {
    LOGOUT,
    PASSWORD_CHANGED,
    USER_DELETED,
    USER_SUSPENDED,
    TOKEN_REUSED,
    CREDENTIAL_STOLEN,
    CLIENT_DISABLED,
    TENANT_DISABLED,
    KEY_COMPROMISED,
    ISSUER_COMPROMISED,
    PRIVILEGES_CHANGED,
    ADMINISTRATIVE,
    REINSTATED
}
