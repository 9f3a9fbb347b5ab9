package io.github.revokd.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.WriteListener;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiPredicate;

/** Writes the library's refusals, and amends the application's 401 and 403 after a token was rejected. */
final class RefusingResponse extends HttpServletResponseWrapper {
    private final Request request;
    private final Runnable addCors;
    private volatile boolean replaced; // The application goes on to write the body of its 401, which is discarded.

    RefusingResponse(HttpServletResponse response, Request request, Runnable addCors) {
        super(response);
        this.request = request;
        this.addCors = addCors;
    }

    /** Returns what resets a response to these of its present headers. Servlets have no call that removes one. */
    static Runnable snapshot(HttpServletResponse response, BiPredicate<String, String> keeps) {
        Map<String, List<String>> headers = new LinkedHashMap<>();
        response.getHeaderNames().forEach(name -> headers.put(name,
                response.getHeaders(name).stream().filter(value -> keeps.test(name, value)).toList()));
        return () -> {
            response.reset();
            headers.keySet().removeAll(response.getHeaderNames()); // A container may keep its own.
            headers.forEach((name, values) -> values.forEach(value -> response.addHeader(name, value)));
        };
    }

    /** Does not use sendError, which leads to the error page, where Spring Security turns 503 into 401. */
    void refuse(Refusal refusal) throws IOException {
        if (refusal.status() == SC_SERVICE_UNAVAILABLE) { // The browser needs its cookies to retry.
            snapshot(this, (name, value) -> !Refusal.signsOut(name, value)).run();
        }
        resetBuffer();
        addCors.run();
        super.setStatus(refusal.status());
        refusal.headers().forEach(this::setHeader);
        setContentType("application/json");
        setContentLength(refusal.body().length); // It also ends the body for a stream that the application holds.
        try {
            getOutputStream().write(refusal.body());
        } catch (IllegalStateException writerInUse) {
            getWriter().append(new String(refusal.body(), UTF_8)).close();
        }
    }

    @Override
    public ServletOutputStream getOutputStream() throws IOException {
        return replaced ? new Discard() : super.getOutputStream();
    }

    @Override
    public PrintWriter getWriter() throws IOException {
        return replaced ? new PrintWriter(Writer.nullWriter()) : super.getWriter();
    }

    @Override
    public void setStatus(int status) {
        if (keeps(status)) {
            super.setStatus(status);
        }
    }

    @Override
    public void sendError(int status) throws IOException {
        if (keeps(status)) {
            super.sendError(status);
        }
    }

    @Override
    public void sendError(int status, String message) throws IOException {
        if (keeps(status)) {
            super.sendError(status, message);
        }
    }

    /** Reports whether the application's status stands. If not, it answers 503 instead. */
    private boolean keeps(int status) {
        if (!request.wronglyDenied(status)) {
            if (request.rejected != null && (status == SC_UNAUTHORIZED || status == SC_FORBIDDEN)) {
                addCors.run();
            }
            return true;
        }
        try {
            if (!isCommitted()) {
                refuse(Refusal.of(request.rejected));
                replaced = true;
                flushBuffer(); // Callers of sendError rely on a committed response.
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return false;
    }

    private static final class Discard extends ServletOutputStream {
        @Override
        public void write(int data) { }

        @Override
        public boolean isReady() {
            return true;
        }

        @Override
        public void setWriteListener(WriteListener listener) { }
    }
}
