package io.github.revokd;

import java.util.List;
import java.util.Map;

/** An answer over HTTP. after and time are its headers Revokd-After and Revokd-Time, or empty. */
record Response(int status, String after, String time, String body) {
    Response(int status, String after, String body) {
        this(status, after, "", body);
    }

    Map<?, ?> json() {
        return Json.object(body);
    }

    boolean unauthorized() {
        return status == 401 || status == 403;
    }

    /** Says in words why the status is not 200. */
    String refusal() {
        if (status == 404) {
            return "status 404: name the address of a node's API";
        }
        String start = body.substring(0, Math.min(body.length(), 200)).replaceAll("\\p{Cntrl}+", " ").strip();
        return "status " + status + ": " + (json().get("message") instanceof String message ? message : start);
    }

    RevokdException.Refused refused(Nodes.Node node) {
        return new RevokdException.Refused(
                node + ": " + refusal(), Json.text(json().get("code")), detail("kind"), detail("valueKind"));
    }

    /** Returns the text of Revokd-After for a write. */
    String receiptAfter() {
        return Json.map(json().get("receipt")).get("after") instanceof String text ? text : after;
    }

    private String detail(String name) {
        List<?> details = Json.list(json().get("details"));
        return details.isEmpty() ? "" : Json.text(Json.map(Json.map(details.get(0)).get("debug")).get(name));
    }
}
