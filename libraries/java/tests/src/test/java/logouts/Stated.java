package logouts;

import io.github.revokd.Revokd;
import io.github.revokd.spring.RevokdLogoutHandler;
import io.github.revokd.spring.RevokdServerLogoutHandler;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.web.server.ServerHttpSecurity;

/** Adds the starter's logout handlers, which are told where the tokens are. */
final class Stated {
    private Stated() { }

    static void add(HttpSecurity http, Revokd revokd) throws Exception {
        var handler = new RevokdLogoutHandler(revokd).cookie("access").refreshCookie("refresh");
        if (!Routes.COOKIES) {
            handler.header("Authorization").refreshHeader("X-Refresh-Token");
        }
        http.logout(logout -> logout.addLogoutHandler(handler).deleteCookies("access", "refresh"));
    }

    static void add(ServerHttpSecurity http, Revokd revokd) {
        var handler = Routes.COOKIES ? new RevokdServerLogoutHandler(revokd).cookie("access").refreshCookie("refresh")
                : new RevokdServerLogoutHandler(revokd).header("Authorization").refreshHeader("X-Refresh-Token");
        http.logout(logout -> logout.logoutHandler(handler));
    }
}
