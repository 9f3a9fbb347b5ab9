package io.github.revokd;

import javax.net.ssl.SSLSocketFactory;

/** What {@link Revokd.Builder} has checked. Times are in milliseconds. */
record Settings(
        Url url, SSLSocketFactory tls, long maxLag, long grace, long memory, long timeout, long settle, boolean follow,
        Clock clock) { }
