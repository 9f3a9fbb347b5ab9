package io.github.revokd.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.revokd.RevokdException;
import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.WriteListener;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.io.IOException;
import java.io.PrintWriter;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.util.Set;

/** Writes the library's refusals, and amends the application's own errors after a token was rejected. */
final class RefusingResponse extends HttpServletResponseWrapper {
    /** What handlers answer that count on a token. */
    private static final Set<Integer> WITHOUT_TOKEN = Set.of(SC_BAD_REQUEST, SC_NOT_FOUND, SC_INTERNAL_SERVER_ERROR);

    private final Request request;
    private final Runnable addCors;
    private volatile boolean replaced; // The application goes on to write the body of its 401, which is discarded.

    RefusingResponse(HttpServletResponse response, Request request, Runnable addCors) {
        super(response);
        this.request = request;
        this.addCors = addCors;
    }

    /** Does not use sendError, which leads to the error page, where Spring Security turns 503 into 401. */
    void refuse(Refusal refusal) throws IOException {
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
        if (hidesCause(status)) {
            refuseAndCommit();
        } else {
            addCorsIfRejected(status);
            super.setStatus(status);
        }
    }

    @Override
    public void sendError(int status) throws IOException {
        if (hidesCause(status)) {
            refuseAndCommit();
        } else {
            addCorsIfRejected(status);
            super.sendError(status);
        }
    }

    @Override
    public void sendError(int status, String message) throws IOException {
        if (hidesCause(status)) {
            refuseAndCommit();
        } else {
            addCorsIfRejected(status);
            super.sendError(status, message);
        }
    }

    /** Callers of sendError rely on a committed response. */
    private void refuseAndCommit() {
        if (isCommitted()) {
            return;
        }
        try {
            refuse(Refusal.of(request.missed == null ? request.rejected : request.missed));
            replaced = true;
            flushBuffer();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private void addCorsIfRejected(int status) {
        if (denies(status) && request.rejected != null) {
            addCors.run();
        }
    }

    private boolean hidesCause(int status) {
        return denies(status) ? request.rejected instanceof RevokdException.Unknown
                : request.missed != null && WITHOUT_TOKEN.contains(status);
    }

    private static boolean denies(int status) {
        return status == SC_UNAUTHORIZED || status == SC_FORBIDDEN;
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
