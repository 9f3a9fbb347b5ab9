package io.github.revokd.spring;

import java.util.List;
import java.util.Locale;
import java.util.stream.Stream;
import org.springframework.boot.context.properties.bind.DataObjectPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySource;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.IterableConfigurationPropertySource;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/**
 * Fails the start for a misspelled or removed property below revokd. Spring's own ignoreUnknownFields would pass over
 * system properties and the environment, and would log the value, which may be a URL with its credential.
 */
final class UnknownProperties {
    private static final ConfigurationPropertyName PREFIX = ConfigurationPropertyName.of("revokd");
    private static final ConfigurationPropertyName BOTH_TOKENS = ConfigurationPropertyName.of(BothTokens.PROPERTY);
    private static final List<String> REMOVED = List.of("grace", "settle");
    private static final List<ConfigurationPropertyName> KNOWN = Stream.concat(
            Stream.of(RevokdProperties.class.getRecordComponents())
                    .map(component -> PREFIX.append(DataObjectPropertyName.toDashedForm(component.getName()))),
            Stream.of(BOTH_TOKENS)).toList();

    private UnknownProperties() { }

    static void refuse(Environment environment) {
        for (ConfigurationPropertySource source : ConfigurationPropertySources.get(environment)) {
            if (source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource) {
                // The command, a sidecar and Kubernetes have variables with the same prefix. None of them reads
                // these, so they can only be meant for the library.
                for (String name : REMOVED) {
                    if (source.getConfigurationProperty(PREFIX.append(name)) != null) {
                        throw unknown(PREFIX.append(name) + " (REVOKD_" + name.toUpperCase(Locale.ROOT) + ")");
                    }
                }
            } else if (source instanceof IterableConfigurationPropertySource names) {
                for (ConfigurationPropertyName name : names) {
                    if (PREFIX.isAncestorOf(name) && !KNOWN.contains(name) && !BOTH_TOKENS.isParentOf(name)) {
                        throw unknown(name.toString());
                    }
                }
            }
        }
    }

    private static IllegalArgumentException unknown(String name) {
        return new IllegalArgumentException(name + ": unknown property: want one of " + KNOWN);
    }
}
