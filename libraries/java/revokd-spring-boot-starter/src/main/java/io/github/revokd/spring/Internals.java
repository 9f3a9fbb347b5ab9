package io.github.revokd.spring;

import java.lang.reflect.Field;
import java.util.List;
import java.util.Objects;
import java.util.function.BiFunction;
import java.util.stream.Stream;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Reflection on Spring Security, whose filters and providers have no accessors for their verifiers. */
final class Internals {
    private static final String PACKAGE = "org.springframework.security.";
    private static final ClassValue<List<String>> KINDS = new ClassValue<>() {
        @Override
        protected List<String> computeValue(Class<?> type) {
            Stream<Class<?>> lineage = Stream.iterate(type, Objects::nonNull, Class::getSuperclass);
            return Stream.concat(lineage, ClassUtils.getAllInterfacesForClassAsSet(type).stream())
                    .filter(Internals::ofFramework).map(Class::getSimpleName).distinct().toList();
        }
    };

    private Internals() { }

    /** Returns the names of an object's types in Spring Security. Unlike instanceof, this needs none of its jars. */
    static List<String> kinds(Object object) {
        return object == null ? List.of() : KINDS.get(object.getClass());
    }

    /** Returns the first of these fields that this version has. */
    static Object get(Object owner, String... names) {
        return ReflectionUtils.getField(field(owner, names), target(owner));
    }

    /** Returns what one of the starter's own wrappers has in its field verifier, or null. */
    static Object verifier(Object wrapper) {
        Field field = ReflectionUtils.findField(target(wrapper).getClass(), "verifier");
        if (field == null) {
            return null;
        }
        field.setAccessible(true);
        return ReflectionUtils.getField(field, target(wrapper));
    }

    /** The function gets the name of the field's type, and its value. */
    static void replace(Object owner, String name, BiFunction<String, Object, Object> change) {
        Field field = field(owner, name);
        Object value = ReflectionUtils.getField(field, target(owner));
        Object changed = value == null ? null : change.apply(field.getType().getSimpleName(), value);
        if (changed != value) {
            ReflectionUtils.setField(field, target(owner), changed);
        }
    }

    static IllegalStateException unsupported(String why) {
        return new IllegalStateException("revokd does not support this version of Spring Security: " + why);
    }

    private static Object target(Object owner) {
        return Objects.requireNonNullElse(AopProxyUtils.getSingletonTarget(owner), owner);
    }

    private static Field field(Object owner, String... names) {
        Class<?> type = owner.getClass();
        while (!ofFramework(type)) { // A subclass may have a field of the same name.
            type = type.getSuperclass();
        }
        for (String name : names) {
            Field field = ReflectionUtils.findField(type, name);
            if (field != null) {
                field.setAccessible(true);
                return field;
            }
        }
        throw unsupported(type.getSimpleName() + " has no field " + names[0]);
    }

    private static boolean ofFramework(Class<?> type) {
        return type.getName().startsWith(PACKAGE);
    }
}
