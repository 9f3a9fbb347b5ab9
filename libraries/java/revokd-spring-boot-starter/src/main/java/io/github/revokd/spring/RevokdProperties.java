package io.github.revokd.spring;

import io.github.revokd.Revokd;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Optional;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;
import org.springframework.util.StringUtils;
import org.springframework.util.unit.DataSize;

/** The properties below revokd. {@link Revokd.Builder} describes them. A time without a unit is in seconds. */
@ConfigurationProperties("revokd")
public record RevokdProperties(
        String url, String urlFile, String caFile, DataSize memory, Boolean follow, Boolean filter,
        @DurationUnit(ChronoUnit.SECONDS) Duration maxLag,
        @DurationUnit(ChronoUnit.SECONDS) Duration outageGrace,
        @DurationUnit(ChronoUnit.SECONDS) Duration timeout,
        @DurationUnit(ChronoUnit.SECONDS) @DefaultValue("0") Duration remember) {

    /** Returns a builder with these properties, for a bean of your own that adds a client certificate. */
    public Revokd.Builder builder() {
        Revokd.Builder builder = Revokd.builder();
        Optional.ofNullable(url).ifPresent(builder::url);
        Optional.ofNullable(urlFile).map(Path::of).ifPresent(builder::urlFile);
        Optional.ofNullable(caFile).filter(StringUtils::hasText).map(Path::of).ifPresent(builder::caFile);
        Optional.ofNullable(memory).map(DataSize::toBytes).ifPresent(builder::memory);
        Optional.ofNullable(follow).ifPresent(builder::follow);
        Optional.ofNullable(filter).ifPresent(builder::filter);
        Optional.ofNullable(maxLag).ifPresent(builder::maxLag);
        Optional.ofNullable(outageGrace).ifPresent(builder::outageGrace);
        Optional.ofNullable(timeout).ifPresent(builder::timeout);
        return builder;
    }

    /** Returns the client. Only its builder knows whether a URL is needed: the test double needs none. */
    Revokd build() {
        Revokd.Builder builder = builder();
        try {
            return builder.build();
        } catch (IllegalArgumentException error) {
            if (StringUtils.hasText(url) || StringUtils.hasText(urlFile)) {
                throw error;
            }
            throw new IllegalArgumentException("revokd.url: missing: set it or REVOKD_URL, as in http://127.0.0.1:7950,"
                    + " or set revokd.url-file. Tests can use @WithFakeRevokd of revokd-test instead");
        }
    }

    /** The URL is a secret. */
    @Override
    public String toString() {
        return "RevokdProperties";
    }
}
