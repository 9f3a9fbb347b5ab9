package io.github.revokd.spring;

import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import java.util.Enumeration;
import java.util.Set;
import java.util.TreeSet;

/** Records the headers in which a filter looks for its login. */
final class RecordingRequest extends HttpServletRequestWrapper {
    final Set<String> read = new TreeSet<>(String.CASE_INSENSITIVE_ORDER);

    RecordingRequest(HttpServletRequest http) {
        super(http);
    }

    @Override
    public String getHeader(String name) {
        read.add(name);
        return super.getHeader(name);
    }

    @Override
    public Enumeration<String> getHeaders(String name) {
        read.add(name);
        return super.getHeaders(name);
    }

    @Override
    public Cookie[] getCookies() {
        read.add("Cookie");
        return super.getCookies();
    }
}
