package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.io.IOException;

/** Writes the library's refusals, and amends the application's own 401 and 403 after a token was rejected. */
final class RefusingResponse extends HttpServletResponseWrapper {
    private final Request request;
    private final Runnable addCors;

    RefusingResponse(HttpServletResponse response, Request request, Runnable addCors) {
        super(response);
        this.request = request;
        this.addCors = addCors;
    }

    /** Does not use sendError, which leads to the error page, where Spring Security turns 503 into 401. */
    void refuse(Refusal refusal) throws IOException {
        resetBuffer();
        begin(refusal);
        setContentType("application/json");
        getOutputStream().write(refusal.body());
    }

    @Override
    public void setStatus(int status) {
        if (hidesOutage(status)) {
            begin(Refusal.of(request.rejected)); // The body stays the application's, which is about to write it.
        } else {
            addCorsIfRejected(status);
            super.setStatus(status);
        }
    }

    @Override
    public void sendError(int status) throws IOException {
        if (hidesOutage(status)) {
            refuseAndCommit();
        } else {
            addCorsIfRejected(status);
            super.sendError(status);
        }
    }

    @Override
    public void sendError(int status, String message) throws IOException {
        if (hidesOutage(status)) {
            refuseAndCommit();
        } else {
            addCorsIfRejected(status);
            super.sendError(status, message);
        }
    }

    /** Callers of sendError rely on a committed response. */
    private void refuseAndCommit() throws IOException {
        refuse(Refusal.of(request.rejected));
        flushBuffer();
    }

    private void begin(Refusal refusal) {
        addCors.run();
        super.setStatus(refusal.status());
        refusal.headers().forEach(this::setHeader);
    }

    private void addCorsIfRejected(int status) {
        if (denies(status) && request.rejected != null) {
            addCors.run();
        }
    }

    private boolean hidesOutage(int status) {
        return denies(status) && request.rejected instanceof RevokdException.Unknown;
    }

    private static boolean denies(int status) {
        return status == SC_UNAUTHORIZED || status == SC_FORBIDDEN;
    }
}
