package org.springframework.security.later;

/** Stands for a version of Spring Security in which the field with the token's converter has another name. */
public class BearerTokenAuthenticationFilter {
    Object authenticationManagerResolver;
}
