package io.github.revokd.spring;

import java.util.List;
import java.util.stream.Stream;
import org.springframework.boot.context.properties.bind.DataObjectPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.IterableConfigurationPropertySource;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/**
 * Fails the start for a misspelled property below revokd. Spring's own ignoreUnknownFields would pass over
 * system properties, and would log the value, which may be a URL with its credential.
 */
final class UnknownProperties {
    private static final ConfigurationPropertyName PREFIX = ConfigurationPropertyName.of("revokd");
    private static final List<ConfigurationPropertyName> LISTS =
            Stream.of(Routes.BOTH_TOKENS, Routes.LOGOUTS).map(ConfigurationPropertyName::of).toList();
    private static final List<ConfigurationPropertyName> KNOWN = Stream.concat(
            Stream.of(RevokdProperties.class.getRecordComponents())
                    .map(component -> PREFIX.append(DataObjectPropertyName.toDashedForm(component.getName()))),
            LISTS.stream()).toList();

    private UnknownProperties() { }

    static void refuse(Environment environment) {
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            // The command, a sidecar and Kubernetes have variables with the same prefix.
            if (source instanceof IterableConfigurationPropertySource names
                    && !(source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource)) {
                for (ConfigurationPropertyName name : names) {
                    if (PREFIX.isAncestorOf(name) && !KNOWN.contains(name)
                            && LISTS.stream().noneMatch(list -> list.isParentOf(name))) {
                        throw new IllegalArgumentException(name + ": unknown property: want one of " + KNOWN);
                    }
                }
            }
        }
    }
}
