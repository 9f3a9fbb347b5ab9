<!-- The libraries of TestNightlyRedisSpring. As extensions, "mvn validate" fetches them without any plugin. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>test</groupId>
  <artifactId>spring-store</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <build>
    <extensions>
      <extension><groupId>org.springframework.data</groupId><artifactId>spring-data-redis</artifactId><version>3.4.5</version></extension>
      <extension><groupId>io.lettuce</groupId><artifactId>lettuce-core</artifactId><version>6.4.2.RELEASE</version></extension>
    </extensions>
  </build>
</project>
