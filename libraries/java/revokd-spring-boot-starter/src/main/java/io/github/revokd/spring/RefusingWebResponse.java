package io.github.revokd.spring;

import io.github.revokd.RevokdException;
import org.springframework.http.HttpStatus;
import org.springframework.http.HttpStatusCode;
import org.springframework.http.server.reactive.ServerHttpResponse;
import org.springframework.http.server.reactive.ServerHttpResponseDecorator;

/** Turns the application's 401 or 403 into 503 if the token that it misses was unknown. */
final class RefusingWebResponse extends ServerHttpResponseDecorator {
    private final Request request;

    RefusingWebResponse(ServerHttpResponse response, Request request) {
        super(response);
        this.request = request;
    }

    @Override
    public boolean setStatusCode(HttpStatusCode status) {
        boolean denies = status == HttpStatus.UNAUTHORIZED || status == HttpStatus.FORBIDDEN;
        if (denies && request.rejected instanceof RevokdException.Unknown unknown) {
            throw unknown;
        }
        return super.setStatusCode(status);
    }

    @Override
    public boolean setRawStatusCode(Integer status) {
        return setStatusCode(status == null ? null : HttpStatusCode.valueOf(status));
    }
}
